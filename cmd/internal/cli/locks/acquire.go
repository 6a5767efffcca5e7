package locks

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/recipes"
)

// NewAcquireCommand returns "lockctl acquire".
func NewAcquireCommand(env *cmdutil.Env) *cobra.Command {
	var o holdOptions
	var duration time.Duration
	cmd := &cobra.Command{
		Use:   "acquire NAME --for DURATION [flags]",
		Short: "Acquire a lock that outlives the command, for CI steps",
		Long: `Wait for a lock as "lockctl hold" does, print a key for this hold, and exit. The lock stays held
until "lockctl release KEY", or until it expires. "lockctl renew KEY" extends it. Both work from any
machine. The key starts with the fencing token, followed by a dot.

Nothing stops your work when the lock expires or is broken. If the work fits in one command, prefer
"lockctl hold". ZooKeeper, DynamoDB and Kubernetes cannot expire a lock without a client, so they
do not support acquire.

Exits with code 75 if the lock was not acquired (--try, --timeout).`,
		Example: `  KEY=$(lockctl acquire deploy/prod --for 1h --timeout 20m)   # in the first step
  lockctl renew "$KEY" --for 30m || exit                      # at the start of each later step
  lockctl release "$KEY"                                      # in a step that always runs`,
		Args: acquireArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			isSet := cmd.Flags().Changed
			if err := cmp.Or(cmdline.CheckOverride(o.OverrideFreeze, isSet), o.parse(args, -1, isSet), checkHoldDuration(duration, isSet)); err != nil {
				return err
			}
			o.Subcommand = "acquire"
			return runAcquire(cmd.Context(), env, o, duration)
		},
	}
	flags := cmd.Flags()
	addHoldDurationFlag(flags, &duration)
	flags.BoolVar(&o.Try, "try", false, "fail immediately if the lock is not available")
	cmdline.AddWaitFlags(flags, &o.Timeout)
	cmdline.AddOwnerFlags(flags, &o.Options)
	cmdrun.AddWithinFlag(flags, &o.Options)
	flags.StringVar(&o.OverrideFreeze, "override-freeze", "", "acquire the lock even if it is frozen, and record this `REASON` in the audit log")
	flags.BoolVarP(&o.Verbose, "verbose", "v", false, "log progress to standard error")
	return cmd
}

func acquireArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return cmp.Or(misplacedDuration(cmd, args),
			cmdutil.UsageErrorf(`acquire takes one lock name and no command; to run a command under locks, use "lockctl hold NAME... -- CMD"`))
	}
	return cmdline.NameArgs(1, 1)(cmd, args)
}

// runAcquire acquires a detached hold and prints its key.
func runAcquire(ctx context.Context, env *cmdutil.Env, o holdOptions, duration time.Duration) (err error) {
	r, err := runner.Start(ctx, env, o.Options, backend.NoFeatures)
	if err != nil {
		return err
	}
	defer r.Close(&err)

	waiting, stop := interrupt.OnSignal(ctx, r.Signals)
	var hold recipes.DetachedHold
	err = awaitLocks(waiting, r, o, func(ctx context.Context) (err error) {
		options := &recipes.DetachedOptions{Try: o.Try, OverrideFreeze: o.OverrideFreeze}
		hold, err = r.Conn.Client.AcquireDetached(ctx, o.Name, duration, options)
		return err
	}, func(ctx context.Context) { discardHold(ctx, r, &hold) })
	stop()
	if errors.Is(err, errors.ErrUnsupported) {
		return cmdutil.UsageErrorf(`%s cannot expire a lock without a connected client, so it does not support acquire; `+
			`run the steps under one "lockctl hold", or use etcd, Redis or a SQL database`, r.Conn.Backend.Store.Name)
	}
	if err = interrupt.Cause(waiting, cmp.Or(err, interrupt.Err(waiting))); err == nil {
		reportDetached(env, hold, r.ReportsWaits())
		err = cmdrun.WriteResult(env, hold.Key.String(), newDetachedJSON(r.Conn, hold))
	}
	if err != nil {
		discardHold(ctx, r, &hold)
	}
	return err
}

// discardHold releases a hold whose key the user will not get, if there is one.
func discardHold(ctx context.Context, r *runner.Runner, hold *recipes.DetachedHold) {
	key := hold.Key
	if *hold = (recipes.DetachedHold{}); key == (recipes.HoldKey{}) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), runner.ReleaseTimeout)
	defer cancel()
	if _, err := r.Conn.Client.ReleaseDetached(ctx, key); err != nil {
		r.Env.Logf("lock %q may be held until it expires; to release it, run: lockctl release %s", key.Name(), key)
	}
}
