// Package operator defines the commands ask, break, freeze, unfreeze, rm and prune.
package operator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/recipes"
)

// NewAskCommand returns "lockctl ask".
func NewAskCommand(env *cmdutil.Env) *cobra.Command {
	var reason string
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "ask NAME --reason TEXT",
		Short: "Ask the holder of a lock to release it",
		Long: `Send a release request to the holders of a lock, or to the leader of an election, and wait
until they release the lock or resign. Requires etcd, ZooKeeper, PostgreSQL, MySQL, SQLite or Redis.
On PostgreSQL and MySQL, a holder receives the request at its next renewal.

Holders are free to ignore the request. "lockctl hold" and "lockctl elect" print it to standard
error, and honor it only if they were started with --release-when-asked. To force a release, use
"lockctl break". If the lock is not held, the command reports this and exits successfully.

Exits with code 75 if the lock is not released within --timeout, or if the holder cannot receive requests
because it holds a plain lease, as a client with leases=true in its URL does.`,
		Example: `  lockctl ask deploy --reason "urgent fix" --timeout 1m`,
		Args:    cmdline.NameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if reason == "" {
				return cmdutil.UsageErrorf("--reason is required: it is sent to the holder")
			}
			if err := cmdline.CheckWaitFlags(timeout, cmd.Flags().Changed); err != nil {
				return err
			}
			return runAsk(cmd.Context(), env, args[0], reason, timeout)
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "`TEXT`: reason to send to the holder (required)")
	cmdline.AddWaitFlags(cmd.Flags(), &timeout)
	return cmd
}

// runAsk sends a release request to the lock's holders and waits until they release it.
func runAsk(ctx context.Context, env *cmdutil.Env, name, reason string, timeout time.Duration) (err error) {
	ctx, c, err := backend.ConnectWith(ctx, env, backend.NoTimeout, backend.Options{Require: backend.ReleaseRequests})
	if err != nil {
		return err
	}
	defer c.Close(&err)
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	lock, err := c.Recipes.Inspect(ctx, name)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("lock %q", name)
	if lock.Kind == recipes.KindElection || lock.Kind == recipes.KindJob {
		what = fmt.Sprintf("%s %q", lock.Kind, name)
	}
	if len(lock.Holders()) == 0 {
		env.Logf("%s is not held, so no release request was sent", what)
		return nil
	}
	if holder := lock.Holders()[0]; holder.IsLease() || holder.IsDetached() {
		cause := "uses a lease client, which cannot receive one"
		if holder.IsDetached() {
			cause = "has a detached hold, which receives no requests, and may still be working; unless it is renewed, the lock expires at " + output.Time(holder.Expires())
		}
		return cmdutil.Errorf(cmdutil.ExitNotAcquired, "%s: no release request was sent, because its holder %s %s; "+
			"wait for it, or force the release with: lockctl break %s --reason TEXT", what, output.Owner(holder), cause, explain.NameArgument(name))
	}
	err = cmdrun.NewOperator(env, c).Ask(ctx, lock, reason, func(lost *recipes.LostError) {
		env.Logf("%v; resending the request", requestLostError(name, lost))
	})
	if held := (*recipes.HeldError)(nil); errors.As(err, &held) && errors.Is(err, context.DeadlineExceeded) {
		return cmdutil.Contendedf("%s: timed out after %v; still held by %s", what, timeout, held.Who())
	}
	if lost := requestLostError(name, err); lost != nil {
		return cmdutil.WithCode(cmdutil.ExitUnavailable, lost)
	}
	return err
}

// requestLostError rewords err as the loss of a release request. It returns nil if err is not a LostError.
func requestLostError(name string, err error) error {
	if lost := (*recipes.LostError)(nil); errors.As(err, &lost) {
		return &cmdutil.LostError{What: fmt.Sprintf("the release request for lock %q was", name), LostError: lost}
	}
	return nil
}
