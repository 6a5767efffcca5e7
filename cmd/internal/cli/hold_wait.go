package cli

import (
	"context"
	"errors"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/recipes"
)

// awaitLocks is the wait of "hold" and "acquire". It calls lock, which must use the current r.Conn, and explains a failure.
// If the locks turn out to be frozen, it calls undo, replaces r.Conn and starts over.
func awaitLocks(ctx context.Context, r *runner.Runner, o holdOptions, lock func(context.Context) error, undo func(context.Context)) (err error) {
	if o.Path == "" {
		r.Conn.PrefetchFreezes(ctx)
	}
	if o.OverrideFreeze != "" && r.Conn.RecipesDenied {
		r.Env.Logf("warning: --override-freeze is not recorded, because this user has no access to freezes and ignores them")
	}
	if !o.Try && o.Path == "" {
		if err := r.CheckNested(ctx, o.Names, o.Shared || o.Semaphore); err != nil {
			return err
		}
		reportHolders(ctx, r, o.Names)
	}
	var held *recipes.HeldError // from the last attempt
	attempt := func(ctx context.Context) (_ struct{}, err error) {
		if err = lock(ctx); err == nil {
			if full := r.Conn.ReopenIfFrozen(ctx, o.Names[0]); full != nil {
				undo(ctx)
				_ = r.Conn.Client.Close() // releases the lease, which otherwise expires
				r.Conn = full
				err = lock(ctx)
			}
		}
		held = asHeld(err)
		return struct{}{}, err
	}
	if o.Try {
		_, err = cmdutil.Wait(r.WithEnclosing(ctx), 0, o.what(), attempt)
	} else {
		_, err = runner.Acquire(ctx, r, o.what(), attempt)
	}
	switch {
	case held != nil:
		return explainHeld(ctx, r, o, held, err)
	case o.Semaphore && errors.Is(err, recipes.ErrConflict):
		return limitConflict(o.Names[0], err)
	}
	return err
}
