package cli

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

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/podlabel"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

// A candidate is a lockctl that runs for election.
type candidate struct {
	*session
	o        electOptions
	podLabel *podlabel.Label               // nil for none
	leading  atomic.Pointer[election.Lead] // nil while it doesn't lead

	roundMu  sync.Mutex
	endRound context.CancelCauseFunc // ends the present campaign, or its lead
	ended    chan struct{}           // closed when that has been given up
	absent   time.Time               // no campaign begins before
}

// elect waits in line until elected, leads while the command runs, and resigns.
func (a *app) elect(ctx context.Context, o electOptions) (err error) {
	if o.again { // a signal ends all rounds, also between two
		var cancel func()
		ctx, cancel = interruptible(ctx)
		defer cancel()
	}
	s, err := a.startSession(ctx, o.sessionOptions, dialOptions{})
	if err != nil {
		return err
	}
	defer s.close(&err)
	c := &candidate{session: s, o: o}
	if o.podLabel != "" {
		if c.podLabel, err = s.openPodLabel(ctx, o.podLabel); err != nil {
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
			return err
		case ctx.Err() != nil:
			return nil
		case recipes.Retryable(err) || isLost(err):
			s.say("%v; campaigning again", err)
		case err != nil:
			return untilInterrupted(err)
		}
		for round = nil; round == nil; round = c.nextRound(ctx) {
			if retry.Sleep(ctx, linePause); ctx.Err() != nil {
				return nil
			}
		}
	}
}

// nextRound returns the context of a campaign and its lead, or nil while the candidate is to stay out.
func (c *candidate) nextRound(ctx context.Context) context.Context {
	c.roundMu.Lock()
	defer c.roundMu.Unlock()
	if time.Now().Before(c.absent) {
		return nil
	}
	ctx, c.endRound = context.WithCancelCause(ctx)
	c.ended = make(chan struct{})
	return ctx
}

// resign ends the round, and lets none begin for a time. The channel is closed when it has ended.
func (c *candidate) resign(absence time.Duration) <-chan struct{} {
	c.roundMu.Lock()
	defer c.roundMu.Unlock()
	c.absent = time.Now().Add(absence)
	c.endRound(election.ErrResigned)
	return c.ended
}

// runRound campaigns, leads and resigns once.
func (c *candidate) runRound(ctx context.Context) error {
	defer close(c.ended)
	defer c.endRound(nil)
	waiting, stop := cancelOnSignal(ctx, c.signals)
	lead, err := c.campaign(waiting, c.o)
	stop()
	switch {
	case err != nil && resigned(ctx):
		return nil
	case err != nil:
		return because(waiting, err)
	}
	err = interruption(waiting) // a signal can come with the lead
	if err == nil && !resigned(ctx) {
		err = c.lead(ctx, lead)
	}
	return c.giveUp(err, releaseTimeout, lead.Resign, fmt.Sprintf("resigned from election %q", c.name))
}

func resigned(round context.Context) bool {
	return errors.Is(context.Cause(round), election.ErrResigned)
}

// campaign waits in line until elected.
func (s *session) campaign(ctx context.Context, o electOptions) (*election.Lead, error) {
	switch {
	case s.client == nil && o.priority != 0:
		return nil, usageError("%s has no wait queue: --priority requires etcd or ZooKeeper", storeName(s.service))
	case s.client == nil && o.releaseWhenAsked:
		return nil, errNotAsked(s.service)
	}
	e, err := newElection(s.service, o.name, &election.Options{Priority: o.priority})
	if err != nil {
		return nil, err
	}
	if err := s.checkNested(ctx, []string{o.name}, false); err != nil {
		return nil, err
	}
	if s.tellsWaits() { // if the service doesn't answer, the campaign itself will say so
		if leader, err := e.Leader(ctx); err == nil {
			s.say("campaigning in election %q, led by %s", o.name, leader.Owner)
		}
	}
	what := fmt.Sprintf("election %q", o.name)
	var held *recipes.HeldError // from the last attempt
	lead, err := inLine(ctx, s, what, func(ctx context.Context) (*election.Lead, error) {
		lead, err := e.Campaign(ctx, o.value)
		held = asHeld(err)
		return lead, err
	})
	if held != nil && errors.As(err, new(contended)) {
		err = s.timedOut(what, s.leaderText(ctx, held))
	}
	return lead, err
}

// lead runs the command, or waits for a signal, while it leads.
func (c *candidate) lead(ctx context.Context, lead *election.Lead) error {
	if c.podLabel != nil {
		defer c.labelPod(lead.Context(), c.podLabel)()
	}
	c.leading.Store(lead)
	defer c.leading.Store(nil)
	asked, stop := c.hearRequests([]askable{lead}, c.o.releaseWhenAsked, c.sayAskedToResign)
	defer stop()
	term := statejson.Token(lead.Term())
	l := lease{Lease: lead, what: fmt.Sprintf("election %q", c.name), env: []string{"LOCKCTL_NAME=" + c.name, "LOCKCTL_TERM=" + term}}
	if len(c.command) > 0 {
		defer context.AfterFunc(ctx, func() {
			if resigned(ctx) {
				_ = syscall.Kill(os.Getpid(), syscall.SIGTERM) // which is forwarded as any other
			}
		})()
		c.detail("leading %s in term %s", l.what, term)
		_, err := asked.run(l)
		return err
	}
	if !c.json() {
		c.say("leading %s in term %s until interrupted", l.what, term)
	} else if err := c.writeJSON(c.elected(lead)); err != nil {
		return err
	}
	lost := asked.waitForSignal(ctx, l)
	if lost == nil && !c.o.again {
		return nil
	}
	event := c.event("resigned") // without --again, the end of lockctl says so
	if event.Term = term; lost == nil {
		return c.writeIfJSON(event)
	}
	event.Event, event.Error = "lost", lost.Error()
	return cmp.Or(c.writeIfJSON(event), l.lost(lost, ""))
}

func (c *candidate) event(name string) electionJSON {
	return newElectionJSON(c.backend, c.service.Engine(), c.name, name)
}

func (c *candidate) elected(lead *election.Lead) electionJSON {
	event, owner := c.event("elected"), lead.Owner()
	event.Term, event.Value, event.Owner, event.Deadline = statejson.Token(lead.Term()), c.o.value, &owner, lead.Deadline().UTC()
	return event
}

// sayAskedToResign tells of a request for the lead.
func (s *session) sayAskedToResign(lead askable, r recipes.Request) error {
	s.say("%s requested resignation from election %q: %s", r.By, lead.Name(), r.Why)
	if len(s.command) > 0 {
		return nil // which has standard output
	}
	event, by := newElectionJSON(s.backend, s.service.Engine(), lead.Name(), "asked"), r.By
	event.Term, event.By, event.Reason = statejson.Token(lead.(*election.Lead).Term()), &by, r.Why
	return s.writeIfJSON(event)
}
