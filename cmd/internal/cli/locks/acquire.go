package locks

import (
	"cmp"
	"context"
	"errors"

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
	cmd := &cobra.Command{
		Use:   "acquire NAME... --for DURATION [flags]",
		Short: "Acquire a lock that outlives the command, for CI steps",
		Long: `Wait for a lock as "lockctl hold" does, print a key for this hold, and exit. The lock stays held
until "lockctl release", or until it expires. The key starts with the fencing token, followed by a
dot. Several names require --any, which acquires one of them.

Pass the ID of the CI run as --id. A retry then gets the same hold, and later steps need no key. On
any machine, "lockctl hold" with --id or --key runs a command under the hold, renews it, and stops
the command if it is lost. Nothing stops other work.

DynamoDB and Kubernetes cannot expire a lock without a client, so they do not support acquire.

Exits with code 75 if the lock was not acquired (--try, --timeout), and with code 79 if --build is
superseded.`,
		Example: `  lockctl acquire deploy/prod --id "$RUN" --for 15m --timeout 30m   # in the first step
  lockctl hold deploy/prod --id "$RUN" -- ./deploy.sh               # in each later step
  lockctl release deploy/prod --id "$RUN"                           # in a step that always runs`,
		Args: func(cmd *cobra.Command, args []string) error {
			return cmp.Or(o.checkValues(cmd.Flags().Changed), acquireArgs(cmd, args, o.Any))
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			isSet := cmd.Flags().Changed
			if err := cmp.Or(o.parseCommon(args, nil, -1, isSet), checkHoldDuration(o.duration, isSet)); err != nil {
				return err
			}
			o.Subcommand = "acquire"
			return runAcquire(cmd.Context(), env, o)
		},
	}
	flags := cmd.Flags()
	addHoldDurationFlag(flags, &o.duration)
	flags.StringVar(&o.ref.id, "id", "", "idempotency `ID` that is unique to this run, such as the CI pipeline's")
	o.addAdmissionFlags(flags)
	cmdline.AddOwnerFlags(flags, &o.Options)
	cmdrun.AddWithinFlag(flags, &o.Options)
	flags.BoolVarP(&o.Verbose, "verbose", "v", false, "log progress to standard error")
	return cmd
}

func acquireArgs(cmd *cobra.Command, args []string, pool bool) error {
	if len(args) > 1 && (!pool || cmd.ArgsLenAtDash() > 0) {
		return cmp.Or(misplacedDuration(cmd, args), cmdutil.UsageErrorf(
			`acquire takes one lock name, or several with --any, and no command; to run a command under locks, use "lockctl hold NAME... -- CMD"`))
	}
	return cmdline.NameArgs(1, maxNames)(cmd, args)
}

// runAcquire acquires a detached hold and prints its key.
func runAcquire(ctx context.Context, env *cmdutil.Env, o holdOptions) (err error) {
	o.Options.Features = o.LockOptions.Features()
	r, err := runner.Start(ctx, env, o.Options, backend.NoFeatures)
	if err != nil {
		return err
	}
	defer r.Close(&err)

	waiting, stop := interrupt.OnSignal(ctx, r.Signals)
	var hold recipes.DetachedHold
	err = awaitLocks(waiting, r, o, func(ctx context.Context) (err error) {
		if hold.Key != (recipes.HoldKey{}) { // this attempt would wait behind the hold that the last one may have left
			if _, err := r.Conn.Client.ReleaseDetached(ctx, hold.Key); err != nil {
				return err
			}
		}
		hold, err = r.Conn.Client.AcquireAnyDetached(ctx, o.Names, o.duration, &recipes.DetachedOptions{
			Try: o.Try, OverrideFreeze: o.OverrideFreeze, Build: o.Build, Rollback: o.Rollback, ID: o.ref.id, Backend: r.Conn.Backend.ID(),
		})
		return explainDetached(r.Conn, err)
	})
	stop()
	if err = interrupt.Cause(waiting, cmp.Or(err, interrupt.Err(waiting))); err == nil {
		reportDetached(env, hold, r.ReportsWaits() || (o.Any || hold.Reused) && !o.Quiet && !env.JSON())
		err = cmdrun.WriteResult(env, hold.Key.String(), newDetachedJSON(r.Conn, hold))
	}
	switch {
	case err == nil:
	case o.ref.id != "" && hold.Key != (recipes.HoldKey{}): // a concurrent attempt may be using it
		env.Logf(`lock %q may stay held until "lockctl release" with the same --id, or until it expires`, hold.Key.Name())
	case o.ref.id != "" && errors.Is(err, recipes.ErrUnavailable):
		env.Logf(`%s may be held with this ID; run this command again, or "lockctl release" with the same --id`, locksText(o.Names))
	default:
		discardHold(ctx, r, &hold)
	}
	return err
}

// discardHold releases a hold whose key the user will not get, if there is one. Other steps may depend on a reused hold.
func discardHold(ctx context.Context, r *runner.Runner, hold *recipes.DetachedHold) {
	key, reused := hold.Key, hold.Reused
	*hold = (recipes.DetachedHold{})
	if key == (recipes.HoldKey{}) || reused {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), runner.ReleaseTimeout)
	defer cancel()
	if _, err := r.Conn.Client.ReleaseDetached(ctx, key); err != nil {
		r.Env.Logf("lock %q may be held until it expires; to release it, run: lockctl release %s", key.Name(), key)
	}
}
