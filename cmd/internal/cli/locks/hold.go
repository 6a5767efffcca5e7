// Package locks defines the commands hold, acquire, renew, release, build and semaphore.
package locks

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

const holdHelp = `Acquire a distributed lock, run a command, and release the lock when the command and its
child processes have exited. If the lock is held, wait for it. Without a command, hold the
lock until interrupted. On a terminal or in CI, a wait is reported after 2 seconds; "lockctl why"
explains it in full.

With several names, acquire all of the locks or none; this requires a command. With --any,
acquire whichever is free first instead. With --at-most or --permits, the lock is a semaphore
that allows several concurrent holders.

With --key or --id, run the command under the hold that "lockctl acquire" took. That hold is
renewed while the command runs, and stays held afterward.

If a lock cannot be renewed, the command and its child processes receive SIGTERM, and then
SIGKILL before the lock expires. If the lock is broken, or the store loses it, they are terminated as
soon as lockctl detects the loss.

` + cmdrun.StdioHelp + `

The command receives these environment variables:
  LOCKCTL_NAME      name of the lock (not set with several locks)
  LOCKCTL_TOKEN     fencing token (not set with several locks)
  LOCKCTL_NAMES     names of all locks, one per line
  LOCKCTL_TOKENS    fencing tokens of all locks, one per line
  LOCKCTL_OWNER     identity of the holder
  LOCKCTL_DEADLINE  time at which the hold expires unless it is renewed

lockctl exits with the command's exit code, 128+n if signal n killed it, or:
   64  invalid input
   69  backend unavailable
   70  unexpected error
   75  lock not acquired (--try, --timeout, --fail-on-deadlock), or an operator
       removed this waiter
   76  lock lost while it was held
   77  access denied
   79  superseded by a newer build (--build)
  126  command cannot be run
  127  command not found`

// NewHoldCommand returns "lockctl hold".
func NewHoldCommand(env *cmdutil.Env) *cobra.Command {
	o := holdOptions{}
	cmd := &cobra.Command{
		Use:     "hold NAME... [flags] [-- CMD ARGS...]",
		Aliases: []string{"lock"},
		Short:   "Run a command while holding a distributed lock",
		Long:    holdHelp,
		Example: `  lockctl hold jobs/daily -- ./backup.sh
  lockctl hold jobs/daily --try -- ./backup.sh || test $? -eq 75   # skip if already running
  lockctl hold deploy --timeout 10m --label "release 1.4" -- make deploy
  lockctl hold --shared index -- ./search.sh
  lockctl hold --at-most 4 api/imports -- ./import.sh
  lockctl hold accounts/ann accounts/bob -- ./transfer.sh
  lockctl hold --any staging/1 staging/2 -- ./test.sh   # LOCKCTL_NAME has the member`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := o.checkValues(cmd.Flags().Changed); err != nil || cmd.Flags().Changed("key") {
				return err
			}
			return cobra.MatchAll(cmdline.NameArgs(1, maxNames), noLockSubcommand)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.parse(args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			return cmdrun.WithStdio(cmd.Context(), env, &o.Options, cmd.Flags().Changed("output"), func(ctx context.Context) error {
				return runHold(ctx, env, o, &o.Name)
			})
		},
	}
	o.addFlags(cmd.Flags())
	return cmd
}

// runHold acquires the locks, runs the command while it holds them, and releases them. The error determines lockctl's
// exit code. If the command failed, the error carries the command's exit code. It sets member to the lock that it got.
func runHold(ctx context.Context, env *cmdutil.Env, o holdOptions, member *string) (err error) {
	o.Options.Features = o.LockOptions.Features()
	r, err := runner.Start(overlap.With(ctx, overlap.Hints{Locks: true}), env, o.Options, backend.NoFeatures)
	if err != nil {
		return err
	}
	defer r.Close(&err)

	waiting, stop := interrupt.OnSignal(ctx, r.Signals)
	locks, err := acquireLocks(waiting, r, o)
	stop()
	if err != nil {
		return interrupt.Cause(waiting, err)
	}
	acquired := time.Now()
	o.Names, _ = namesAndTokens(locks) // for a pool, only the member matters from here on
	*member = o.Names[0]

	err = interrupt.Err(waiting) // a signal can arrive together with the locks
	signaled := err != nil
	if !signaled {
		signaled, err = useLocks(ctx, r, locks, o)
	}

	release := func(ctx context.Context) error {
		return releaseLocks(ctx, r, locks, o, signaled && time.Since(acquired) < o.MinHold)
	}
	if o.attaches() {
		return r.Release(err, refTimeout, release, "left "+o.what()+" held")
	}
	err = r.Release(err, runner.ReleaseTimeout+o.MinHold, release, "released "+o.what())
	if err == nil && !signaled {
		noteHoldTime(context.WithoutCancel(ctx), r, o, time.Since(acquired))
	}
	return err
}

// noteHoldTime stores how long a command held its lock, so that later waiters get an estimate. That is worth two requests
// only if people wait for such commands.
func noteHoldTime(ctx context.Context, r *runner.Runner, o holdOptions, held time.Duration) {
	if r.Conn.Recipes == nil || !r.Env.Attended() || held < time.Second || len(o.Names) > 1 || o.Shared || o.Path != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, explain.HolderTimeout)
	defer cancel()
	if err := r.Conn.Recipes.NoteHoldTime(ctx, o.Names[0], held); errors.Is(err, recipes.ErrDenied) { // only the estimate depends on it
		r.Conn.Recipes.Warn(ctx, err)
	}
}

// acquireLocks waits for the locks, or tries them once with --try.
func acquireLocks(ctx context.Context, r *runner.Runner, o holdOptions) (locks backend.Locks, err error) {
	if o.attaches() {
		return attachLocks(ctx, r, o)
	}
	err = awaitLocks(ctx, r, o, func(ctx context.Context) (err error) {
		locks, err = r.Conn.Lock(ctx, o.LockOptions)
		return err
	})
	return locks, err
}

// useLocks runs the command or, if there is none, waits for a signal. It reports whether a shutdown signal arrived.
func useLocks(ctx context.Context, r *runner.Runner, locks backend.Locks, o holdOptions) (signaled bool, err error) {
	var requestable []runner.Requestable
	for _, hold := range locks.Holds {
		if h, ok := hold.(runner.Requestable); ok {
			requestable = append(requestable, h)
		}
	}
	relayed, stop := r.WatchRequests(requestable, o.ReleaseWhenAsked, func(hold runner.Requestable, request recipes.Request) error {
		return reportReleaseRequest(r, hold.(backend.Hold), request)
	})
	defer func() { signaled = stop() || signaled }()
	l := runner.Lease{Lease: locks, What: o.what(), Env: locksEnv(locks)}
	if o.MaxHold > 0 {
		l.MaxHold, l.MaxHoldAt = o.MaxHold, time.Now().Add(o.MaxHold)
	}
	if len(r.Command) > 0 {
		r.Verbosef("holding %s with %s", l.What, tokensText(locks))
		forwarded, err := relayed.Run(l)
		return forwarded != nil, err
	}
	if r.Env.JSON() {
		held := newHoldEvent(r, "held", locks.Holds[0])
		held.Owner, held.Session, held.Deadline = new(locks.Owner()), locks.Holds[0].SessionID(), locks.Deadline().UTC()
		if err := output.WriteJSON(r.Env, held); err != nil {
			return false, err
		}
	} else {
		r.Env.Logf("holding %s with %s until interrupted", l.What, tokensText(locks))
	}
	lost := relayed.WaitForSignal(ctx, l)
	if lost == nil {
		return !r.Stdio, nil
	}
	event := newHoldEvent(r, "lost", locks.Holds[0])
	event.Error = lost.Error()
	defer relayed.AwaitParent(ctx, lost)
	return false, cmp.Or(output.WriteIfJSON(r.Env, event), l.LostError(lost, ""))
}

// releaseLocks releases the locks, which with --min-hold can involve a long wait. The first signal only logs the reason
// for that wait, and the second ends it. signaled reports whether the first signal has already arrived.
func releaseLocks(ctx context.Context, r *runner.Runner, locks backend.Locks, o holdOptions, signaled bool) error {
	if o.MinHold <= 0 {
		return locks.Unlock(ctx)
	}
	unlockUntilSignal := func() error {
		waiting, cancel := interrupt.OnSignal(ctx, r.Signals)
		defer cancel()
		return locks.Unlock(waiting)
	}
	if !signaled {
		if err := unlockUntilSignal(); !errors.Is(err, context.Canceled) {
			return err
		}
	}
	explain.ReportMinHold(r, o.what(), o.MinHold)
	if err := unlockUntilSignal(); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil // closing the client releases the locks
}

// reportReleaseRequest logs a request to release one of the locks.
func reportReleaseRequest(r *runner.Runner, hold backend.Hold, request recipes.Request) error {
	r.Env.Logf("%s requested release of lock %q: %s", request.By, hold.Name(), request.Why)
	if len(r.Command) > 0 {
		return nil // standard output belongs to the command
	}
	event := newHoldEvent(r, "asked", hold)
	event.By, event.Reason = &request.By, request.Why
	return output.WriteIfJSON(r.Env, event)
}

// holdEventJSON is a line of "lockctl hold -o json" without a command.
//
// Values of "event":
//   - "held": This process acquired the lock. Printed only when holding a single lock. Fields: "token", "owner",
//     "session", "deadline".
//   - "asked": This process received a release request. Fields: "token", "by", "reason".
//   - "lost": The lock was lost. Fields: "token", "error".
type holdEventJSON struct {
	output.Event
	Token    string         `json:"token,omitempty"`   // the fencing token
	Owner    *recipes.Owner `json:"owner,omitempty"`   // this process
	Session  string         `json:"session,omitempty"` // this process's session ID
	Deadline time.Time      `json:"deadline,omitzero"` // when the lock would be lost if lockctl stopped renewing it
	Error    string         `json:"error,omitempty"`   // why the lock was lost
	By       *recipes.Owner `json:"by,omitempty"`      // the process that requested the release
	Reason   string         `json:"reason,omitempty"`  // the reason for the request
}

func newHoldEvent(r *runner.Runner, event string, hold backend.Hold) holdEventJSON {
	return holdEventJSON{Event: output.NewEvent(r.Conn, hold.Name(), event), Token: holdToken(hold)}
}

// holdToken returns the hold's fencing token, or "" if it has none.
func holdToken(h backend.Hold) string {
	if fenced, ok := h.(interface{ Token() uint64 }); ok {
		return statejson.Token(fenced.Token())
	}
	return ""
}

func namesAndTokens(locks backend.Locks) (names, tokens []string) {
	for _, hold := range locks.Holds {
		names, tokens = append(names, hold.Name()), append(tokens, holdToken(hold))
	}
	return names, tokens
}

// tokensText describes the locks' fencing tokens in messages.
func tokensText(locks backend.Locks) string {
	_, tokens := namesAndTokens(locks)
	switch {
	case len(tokens) > 1:
		return "fencing tokens " + strings.Join(tokens, ", ")
	case tokens[0] == "":
		return "no fencing token"
	}
	return "fencing token " + tokens[0]
}

// locksEnv returns the environment variables that describe the locks to the command. With several locks it omits
// LOCKCTL_TOKEN, so that the token of one lock is not mistaken for a token that covers all of them.
func locksEnv(locks backend.Locks) []string {
	names, tokens := namesAndTokens(locks)
	env := []string{"LOCKCTL_NAMES=" + strings.Join(names, "\n"), "LOCKCTL_TOKENS=" + strings.Join(tokens, "\n")}
	if len(names) > 1 {
		return env
	}
	env = append(env, "LOCKCTL_NAME="+names[0])
	if tokens[0] == "" {
		return env
	}
	return append(env, "LOCKCTL_TOKEN="+tokens[0])
}
