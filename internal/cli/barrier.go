package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/recipes"
)

func (a *app) barrierCommand() *cobra.Command {
	return parentCommand("barrier", "Block processes at a barrier, or start them together",
		`While a barrier is set, "barrier wait" blocks until "barrier lift" is run. The barrier stays set after
the process that set it exits.

"barrier enter" uses a double barrier, which lets a fixed number of processes start and finish together.
A double barrier is independent of an ordinary barrier with the same name.`,
		a.barrierSetCommand(), a.barrierLiftCommand(), a.barrierWaitCommand(), a.barrierEnterCommand())
}

func (a *app) barrierSetCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "set NAME",
		Short:   "Set a barrier",
		Long:    `Set a barrier. Setting a barrier that is already set has no effect.`,
		Example: `  lockctl barrier set maintenance`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.changeBarrier(cmd.Context(), args[0], true)
		},
	}
}

func (a *app) barrierLiftCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "lift NAME",
		Short:   "Lift a barrier",
		Long:    `Lift a barrier, which unblocks all current and future waiters. Lifting a barrier that is not set has no effect.`,
		Example: `  lockctl barrier lift maintenance`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.changeBarrier(cmd.Context(), args[0], false)
		},
	}
}

// changeBarrier sets or lifts a barrier.
func (a *app) changeBarrier(ctx context.Context, name string, set bool) (err error) {
	ctx, c, err := a.connect(ctx, briefly)
	if err != nil {
		return err
	}
	defer c.close(&err)
	if err := a.operator(c).SetBarrier(ctx, name, set, ""); err != nil {
		return err
	}
	state := "lifted"
	if set {
		state = "set"
	}
	return a.writeIfJSON(stateJSON{namedJSON: newNamed(c.backend, c.client, name), State: state})
}

func (a *app) barrierWaitCommand() *cobra.Command {
	var o waitOptions
	cmd := &cobra.Command{
		Use:   "wait NAME",
		Short: "Wait until a barrier is lifted",
		Long: `Wait until a barrier is lifted. If the barrier is not set, return immediately.

Exits with code 75 if the barrier is still set after --timeout.`,
		Example: `  lockctl barrier wait maintenance --timeout 1h && ./start`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := checkWait(o.timeout, cmd.Flags().Changed); err != nil {
				return err
			}
			ctx, c, err := a.connect(cmd.Context(), untilSignal)
			if err != nil {
				return err
			}
			defer c.close(&err)
			barrier, err := c.client.Barrier(args[0])
			if err != nil {
				return err
			}
			if err := a.wait(ctx, fmt.Sprintf("barrier %q", args[0]), barrier.Wait, o); err != nil {
				return withState(ctx, err, func(context.Context) string { return "the barrier is still set" })
			}
			return a.writeIfJSON(stateJSON{namedJSON: newNamed(c.backend, c.client, args[0]), State: "lifted"})
		},
	}
	o.flags(cmd.Flags())
	return cmd
}

// waitOptions are the flags of commands that wait and do nothing else.
type waitOptions struct {
	timeout time.Duration
	verbose bool
}

func (o *waitOptions) flags(flags *pflag.FlagSet) {
	waitFlags(flags, &o.timeout)
	flags.BoolVarP(&o.verbose, "verbose", "v", false, "log progress to standard error")
}

// wait waits for a barrier or a latch.
func (a *app) wait(ctx context.Context, what string, wait func(context.Context) error, o waitOptions) error {
	if o.verbose {
		a.say("waiting for %s", what)
	}
	_, err := within(ctx, o.timeout, what, func(ctx context.Context) (any, error) { return nil, wait(ctx) })
	return err
}

// withState appends the state of a barrier or latch to the error of a wait that timed out. state returns "" if it
// cannot determine the state. Other errors are returned unchanged.
func withState(ctx context.Context, err error, state func(context.Context) string) error {
	if !errors.As(err, new(contended)) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, holderTimeout)
	defer cancel()
	if text := state(ctx); text != "" {
		return fmt.Errorf("%w; %s", err, text)
	}
	return err
}

// countdownsText reports how many countdowns a closed latch still needs.
func countdownsText(ctx context.Context, latch *recipes.Latch) string {
	left, err := latch.Left(ctx)
	if err != nil || left == 0 {
		return ""
	}
	return count(left, "countdown") + " remaining"
}

// arrivalsText reports how many participants, including this one, have arrived at a double barrier.
func (s *session) arrivalsText(ctx context.Context, o enterOptions) string {
	objects, err := s.client.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindDoubleBarrier}, Name: o.name})
	if err != nil || len(objects) != 1 {
		return ""
	}
	if objects[0].Holding > 0 {
		return "another round is still in progress"
	}
	arrived := 1
	for _, e := range objects[0].Waiters() {
		if e.Session != s.client.SessionID() { // this session's entry is removed in the background
			arrived++
		}
	}
	if arrived >= o.count { // others arrived after the timeout
		return ""
	}
	return fmt.Sprintf("%d of %d participants arrived", arrived, o.count)
}

func (a *app) barrierEnterCommand() *cobra.Command {
	o := enterOptions{}
	cmd := &cobra.Command{
		Use:   "enter NAME --count N [flags] [-- CMD ARGS...]",
		Short: "Start and finish together with other processes",
		Long: `Wait until N participants have arrived, run a command, and then wait until all N commands have finished.
Without a command, only wait for the other participants to arrive.

All participants must use the same --count. Each round has exactly N participants, so later arrivals join
the next round. If a participant dies during a round, the others do not
wait for its command to finish.

The command receives these environment variables:
  LOCKCTL_NAME      name of the barrier
  LOCKCTL_OWNER     identity of this participant
  LOCKCTL_DEADLINE  time at which its session expires unless it is renewed

If the session
is about to expire, the command and its child processes receive SIGTERM and then SIGKILL, before the
other participants consider this one dead.

lockctl exits with the command's exit code, 128+n if signal n killed it or interrupted the wait, or:
   64  invalid input, or --count differs from the barrier's count
   69  backend unavailable
   75  --timeout expired, or another client removed this waiter
   76  this participant was considered dead while the command was running
   77  access denied
  126  command cannot be run
  127  command not found`,
		Example: `  lockctl barrier enter load-test --count 5 -- ./client.sh`,
		Args:    arguments(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.set("barrier enter NAME --count N", "barrier", args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			if err := checkCount(o.count); err != nil {
				return err
			}
			return a.enter(cmd.Context(), o)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&o.count, "count", 0, "`NUMBER` of participants (required)")
	waitFlags(flags, &o.timeout)
	o.flags(flags, "`DURATION` after which a crashed participant is considered dead")
	return cmd
}

// enterOptions are the flags and arguments of barrier enter.
type enterOptions struct {
	sessionOptions
	count int
}

// enter waits until all are there, runs the command, and waits until those of all have ended.
func (a *app) enter(ctx context.Context, o enterOptions) (err error) {
	s, err := a.startSession(ctx, o.sessionOptions, dialOptions{allRecipes: true})
	if err != nil {
		return err
	}
	defer s.close(&err)
	barrier, err := s.client.DoubleBarrier(o.name, o.count)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("barrier %q", o.name)
	s.detail("waiting at %s", what)
	waiting, stop := cancelOnSignal(ctx, s.signals)
	crossing, err := inLine(waiting, s, what, barrier.Enter)
	stop()
	if err != nil {
		return withState(ctx, because(waiting, err), func(ctx context.Context) string { return s.arrivalsText(ctx, o) })
	}
	err = interruption(waiting) // a signal can come with the others
	together := err == nil && len(s.command) > 0
	switch {
	case together:
		s.detail("entered %s", what)
		_, err = s.run(lease{Lease: crossing, what: what, env: []string{"LOCKCTL_NAME=" + o.name}})
		together = !isLost(err)
	case err == nil:
		err = s.writeIfJSON(stateJSON{namedJSON: newNamed(s.backend, s.client, o.name), State: "entered"})
	}
	s.detail("leaving %s", what)
	return s.leave(ctx, crossing, err, together)
}

// leave leaves a double barrier, and waits for the others if they are to end
// together. How the command ended goes before what becomes of that.
func (s *session) leave(ctx context.Context, crossing *recipes.Crossing, result error, together bool) error {
	waiting, cancel := cancelOnSignal(ctx, s.signals)
	defer cancel()
	if !together {
		cancel() // it leaves all the same
	}
	err := crossing.Leave(waiting)
	switch {
	case errors.Is(err, recipes.ErrLost) && !isLost(result):
		return &exit{exitLost, err}
	case result != nil || !together:
		return result
	}
	return because(waiting, err)
}

func (a *app) latchCommand() *cobra.Command {
	return parentCommand("latch", "Wait for a number of events with a countdown latch",
		`A countdown latch stays closed until it has been counted down --count times, and then stays open. The
latch persists after the processes that use it exit. All processes must use the same --count.`,
		a.latchDownCommand(), a.latchWaitCommand(), a.latchRmCommand())
}

func (a *app) latchDownCommand() *cobra.Command {
	count := 0
	cmd := &cobra.Command{
		Use:     "down NAME --count N",
		Short:   "Count down a latch by one",
		Long:    `Count down a latch by one, and print the remaining count.`,
		Example: `  lockctl latch down migrated/shards --count 16`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := checkCount(count); err != nil {
				return err
			}
			ctx, c, err := a.connect(cmd.Context(), briefly)
			if err != nil {
				return err
			}
			defer c.close(&err)
			latch, err := c.client.Latch(args[0], count)
			if err != nil {
				return err
			}
			before, err := latch.Left(ctx)
			if err != nil {
				return err
			}
			left, err := latch.CountDown(ctx)
			if err == nil && before == 0 { // such as one that is left over from an earlier use of the name
				a.say("latch %q was already open, so nothing was counted; to reuse the name, run \"lockctl latch rm\" first", args[0])
			}
			switch {
			case err != nil:
				return err
			case a.json():
				return a.writeJSON(newLatchJSON(c, args[0], left))
			}
			_, err = fmt.Fprintln(a.Stdout, left)
			return err
		},
	}
	cmd.Flags().IntVar(&count, "count", 0, "`NUMBER`: initial count of the latch (required)")
	return cmd
}

func (a *app) latchWaitCommand() *cobra.Command {
	count := 0
	var o waitOptions
	cmd := &cobra.Command{
		Use:   "wait NAME --count N",
		Short: "Wait until a latch is open",
		Long: `Wait until a latch has been counted down to zero.

Exits with code 75 if the latch is still closed after --timeout.`,
		Example: `  lockctl latch wait migrated/shards --count 16 && ./switch-over`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := cmp.Or(checkCount(count), checkWait(o.timeout, cmd.Flags().Changed)); err != nil {
				return err
			}
			ctx, c, err := a.connect(cmd.Context(), untilSignal)
			if err != nil {
				return err
			}
			defer c.close(&err)
			latch, err := c.client.Latch(args[0], count)
			if err != nil {
				return err
			}
			if err := a.wait(ctx, fmt.Sprintf("latch %q", args[0]), latch.Wait, o); err != nil {
				return withState(ctx, err, func(ctx context.Context) string { return countdownsText(ctx, latch) })
			}
			return a.writeIfJSON(newLatchJSON(c, args[0], 0))
		},
	}
	cmd.Flags().IntVar(&count, "count", 0, "`NUMBER`: initial count of the latch (required)")
	o.flags(cmd.Flags())
	return cmd
}

func (a *app) latchRmCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rm NAME",
		Short: "Remove an open latch",
		Long: `Remove an open latch so that its name can be reused.

Exits with code 75 if the latch is not open.`,
		Example: `  lockctl latch rm migrated/shards`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ctx, c, err := a.connect(cmd.Context(), briefly)
			if err != nil {
				return err
			}
			defer c.close(&err)
			return conflicting(a.operatorFor(ctx, c, recipes.KindLatch, args[0]).RemoveLatch(ctx, args[0], ""))
		},
	}
}

func newLatchJSON(c *connection, name string, left int) stateJSON {
	state := "closed"
	if left == 0 {
		state = "open"
	}
	return stateJSON{namedJSON: newNamed(c.backend, c.client, name), State: state, Left: &left}
}

func checkCount(count int) error {
	if count < 1 {
		return usageError("--count is required and must be at least 1")
	}
	return nil
}

// stateJSON is what barrier set, lift and wait, and latch write.
type stateJSON struct {
	namedJSON
	State string `json:"state"`
	Left  *int   `json:"left,omitempty"` // of a latch
}
