package elections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/cmd/internal/runner/podlabel"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/concurrency/health"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

// A candidate takes part in an election. It works in rounds, each of which campaigns, leads and resigns.
type candidate struct {
	*runner.Runner
	o        electOptions
	podLabel *podlabel.Label               // nil without --pod-label
	health   *health.Monitor               // nil without a health check
	leading  atomic.Pointer[election.Lead] // nil unless the candidate is the leader

	roundMu     sync.Mutex
	cancelRound context.CancelCauseFunc
	roundDone   chan struct{} // closed when the current round has ended
	notBefore   time.Time     // earliest start of the next round
}

// runElect campaigns until elected, leads while the command runs, and resigns. With --again, it repeats these steps.
func runElect(ctx context.Context, env *cmdutil.Env, o electOptions) (err error) {
	if o.again && !o.Stdio { // a signal stops the loop, even if it arrives between rounds
		var cancel func()
		ctx, cancel = interrupt.Context(ctx)
		defer cancel()
	}
	o.Features = backend.Elections | backend.Priorities.If(o.priority != 0) | backend.ReleaseRequests.If(o.releaseWhenAsked)
	var r *runner.Runner
	monitor, err := o.health.monitor(env, o.Name, func(command []string) []string { return r.Environ(command) })
	if err != nil {
		return err
	}
	r, err = runner.Start(ctx, env, o.Options, backend.NoFeatures)
	if err != nil {
		return err
	}
	defer r.Close(&err)
	c := &candidate{Runner: r, o: o, health: monitor}
	if o.podLabel != "" {
		c.podLabel, err = r.OpenPodLabel(ctx, o.podLabel)
		if err != nil {
			return err
		}
		defer c.podLabel.Close()
	}
	round := c.nextRound(ctx)
	if o.listen != "" {
		stop, err := c.serve()
		if err != nil {
			return err
		}
		defer stop()
	}
	for {
		err := c.runRound(round)
		switch {
		case !o.again:
			c.delayExit(ctx)
			return err
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, election.ErrUnhealthy):
			r.Env.Logf("resigned from election %q", c.Name)
		case recipes.Retryable(err) || runner.IsLost(err):
			r.Env.Logf("%v; campaigning again", err)
		case err != nil:
			return interrupt.Ignore(err)
		}
		for round = nil; round == nil; round = c.nextRound(ctx) {
			retry.Sleep(ctx, runner.RejoinDelay)
			if ctx.Err() != nil {
				return nil
			}
		}
	}
}

// nextRound starts a round and returns its context. It returns nil during the cooldown after a call to resign.
func (c *candidate) nextRound(ctx context.Context) context.Context {
	c.roundMu.Lock()
	defer c.roundMu.Unlock()
	if time.Now().Before(c.notBefore) {
		return nil
	}
	ctx, c.cancelRound = context.WithCancelCause(ctx)
	c.roundDone = make(chan struct{})
	return ctx
}

// resign cancels the current round and delays the next by cooldown. It returns a channel that is closed when the
// current round has ended.
func (c *candidate) resign(cooldown time.Duration) <-chan struct{} {
	c.roundMu.Lock()
	defer c.roundMu.Unlock()
	c.notBefore = time.Now().Add(cooldown)
	c.cancelRound(election.ErrResigned)
	return c.roundDone
}

// runRound campaigns, leads and resigns once.
func (c *candidate) runRound(ctx context.Context) error {
	defer close(c.roundDone)
	defer c.cancelRound(nil)
	waiting, stop := interrupt.OnSignal(ctx, c.Signals)
	lead, err := c.campaign(waiting)
	stop()
	switch {
	case err != nil && resigned(ctx):
		return nil
	case err != nil:
		return interrupt.Cause(waiting, err)
	}
	err = interrupt.Err(waiting) // a signal can arrive together with the leadership
	if err == nil && !resigned(ctx) {
		err = c.lead(ctx, lead)
	}
	return c.Release(err, runner.ReleaseTimeout, lead.Resign, fmt.Sprintf("resigned from election %q", c.Name))
}

func resigned(round context.Context) bool {
	return errors.Is(context.Cause(round), election.ErrResigned)
}

// reportsDeadlines reports whether the candidate serves an application that learns of a loss only by asking.
func (c *candidate) reportsDeadlines() bool {
	return c.o.listen != "" && len(c.Command) == 0 && !c.Stdio
}

// campaign blocks until the candidate is elected.
func (c *candidate) campaign(ctx context.Context) (*election.Lead, error) {
	r, o, gate := c.Runner, c.o, c.health
	if len(o.Command) > 0 && !o.health.standby { // the check may depend on the command
		gate = nil
	}
	e, err := r.Conn.Election(o.Name, &election.Options{Priority: o.priority})
	if err != nil {
		return nil, err
	}
	if err := r.CheckNested(ctx, []string{o.Name}, false); err != nil {
		return nil, err
	}
	if r.Verbose { // errors are ignored here, because Campaign will report them
		if leader, err := e.Leader(ctx); err == nil {
			r.Env.Logf("campaigning in election %q, led by %s", o.Name, leader.Owner)
		}
	}
	if c.reportsDeadlines() {
		ctx = detach.WithPromisedDeadline(ctx)
	}
	what := fmt.Sprintf("election %q", o.Name)
	var last error // of the last attempt
	lead, err := runner.Acquire(ctx, r, what, func(ctx context.Context) (lead *election.Lead, _ error) {
		last = gate.Campaign(ctx, func(ctx context.Context) (err error) {
			lead, err = e.Campaign(ctx, o.value)
			return err
		})
		return lead, last
	})
	switch held := explain.AsHeld(last); {
	case errors.Is(last, election.ErrUnhealthy) && errors.Is(last, context.DeadlineExceeded):
		err = explain.TimeoutError(r, what, "this candidate is unhealthy")
	case held != nil && cmdutil.IsContended(err):
		err = explain.TimeoutError(r, what, leaderText(ctx, r, held))
	}
	return lead, err
}

// lead runs the command or, if there is none, waits for a signal.
func (c *candidate) lead(ctx context.Context, lead *election.Lead) error {
	c.leading.Store(lead)
	defer c.leading.Store(nil)
	checked := c.checkHealth(lead)
	defer func() { _ = checked.stop() }() // the reason is also the cause of its context
	if c.podLabel != nil {
		defer c.LabelPod(checked.Context(), c.podLabel)()
	}
	term := statejson.Token(lead.Term())
	l := runner.Lease{Lease: lead, What: fmt.Sprintf("election %q", c.Name), Env: []string{"LOCKCTL_NAME=" + c.Name, "LOCKCTL_TERM=" + term}}
	if len(c.Command) > 0 {
		return c.runCommand(ctx, checked, l)
	}
	l.Lease = checked
	return c.awaitEnd(ctx, lead, l)
}

// runCommand runs the command until it exits, or has been terminated because of a loss or the health check.
func (c *candidate) runCommand(ctx context.Context, lead *checkedLead, l runner.Lease) error {
	abortable, stopAbort := c.AbortOn(lead.unhealthy, lead.suspend) // a command that shuts down is expected to fail its check
	defer stopAbort()
	relayed, stop := abortable.WatchRequests([]runner.Requestable{lead.Lead}, c.o.releaseWhenAsked, c.reportResignRequest)
	defer stop()
	defer context.AfterFunc(ctx, func() {
		if resigned(ctx) {
			_ = syscall.Kill(os.Getpid(), syscall.SIGTERM) // the runner forwards it to the command
		}
	})()
	c.Verbosef("leading %s in term %s", l.What, statejson.Token(lead.Term()))
	_, err := relayed.Run(l)
	if unhealthy := lead.stop(); unhealthy != nil && !runner.IsLost(err) {
		return l.LostError(unhealthy, fmt.Sprintf("; the command was terminated (exit code %d)", cmdutil.ExitCode(err)))
	}
	return err
}

// awaitEnd reports the term of a candidate without a command, and waits until it ends.
func (c *candidate) awaitEnd(ctx context.Context, lead *election.Lead, l runner.Lease) error {
	relayed, stop := c.WatchRequests([]runner.Requestable{lead}, c.o.releaseWhenAsked, c.reportResignRequest)
	defer stop()
	term := statejson.Token(lead.Term())
	if !c.Env.JSON() {
		c.Env.Logf("leading %s in term %s until interrupted", l.What, term)
	} else if err := output.WriteJSON(c.Env, c.electedEvent(lead)); err != nil {
		return err
	}
	lost := relayed.WaitForSignal(ctx, l)
	if lost == nil && !c.o.again {
		return nil // exiting implies the resignation, so no event is needed
	}
	event := c.event("resigned")
	event.Term = term
	if lost == nil {
		return output.WriteIfJSON(c.Env, event)
	}
	event.Type, event.Error = "lost", lost.Error()
	defer relayed.AwaitParent(ctx, lost)
	defer c.awaitApplication(ctx, relayed, lost)
	return cmp.Or(output.WriteIfJSON(c.Env, event), l.LostError(lost, ""))
}

func (c *candidate) event(name string) electionJSON {
	return electionJSON{Event: output.NewEvent(c.Conn, c.Name, name)}
}

func (c *candidate) electedEvent(lead *election.Lead) electionJSON {
	event, owner := c.event("elected"), lead.Owner()
	event.Term, event.Value, event.Owner, event.Deadline = statejson.Token(lead.Term()), c.o.value, &owner, lead.Deadline().UTC()
	event.Session = lead.SessionID()
	return event
}

// reportResignRequest logs a request to resign.
func (c *candidate) reportResignRequest(lead runner.Requestable, request recipes.Request) error {
	c.Env.Logf("%s requested resignation from election %q: %s", request.By, c.Name, request.Why)
	if len(c.Command) > 0 {
		return nil // standard output belongs to the command
	}
	event := c.event("asked")
	event.Term, event.By, event.Reason = statejson.Token(lead.(*election.Lead).Term()), &request.By, request.Why
	return output.WriteIfJSON(c.Env, event)
}

// leaderText names the leader for a candidate that was blocked as held describes.
func leaderText(ctx context.Context, r *runner.Runner, held *recipes.HeldError) string {
	if held.Freeze != nil {
		return output.FreezeText(*held.Freeze, held.Name, time.Now())
	}
	lock, ok := explain.RereadLock(ctx, r, held.Name)
	if !ok {
		return explain.BlockerText(r, held, "led")
	}
	if leader, ok := election.LeaderOf(lock); ok {
		return "led by " + leader.Owner.String()
	}
	return explain.HoldersText(lock)
}
