package locks

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/recipes"
)

// awaitLocks is the wait of "hold" and "acquire". It calls lock, and explains a failure.
func awaitLocks(ctx context.Context, r *runner.Runner, o holdOptions, lock func(context.Context) error) (err error) {
	r.Conn.PrefetchFreezes(ctx)
	if !o.Try && o.Path == "" {
		if err := checkNested(ctx, r, o); err != nil && !o.reusesHold(ctx, r) {
			return err
		}
		explain.ReportHolders(ctx, r, o.Names)
	}
	var held *recipes.HeldError // from the last attempt
	attempt := func(ctx context.Context) (_ struct{}, err error) {
		err = lock(ctx)
		held = explain.AsHeld(err)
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
	case errors.Is(err, recipes.ErrSuperseded):
		return fmt.Errorf(`%w; to override that, add --rollback REASON, or see "lockctl build --help"`, err)
	case o.Semaphore && errors.Is(err, recipes.ErrConflict):
		return explain.LimitConflict(o.Names[0], err)
	}
	return err
}

// reusesHold reports whether "acquire" would get the existing hold with its ID instead of waiting.
func (o holdOptions) reusesHold(ctx context.Context, r *runner.Runner) bool {
	ctx, cancel := context.WithTimeout(ctx, r.Conn.Timeout())
	defer cancel()
	_, err := r.Conn.Client.FindDetached(ctx, o.ref.id, o.Names...)
	return err == nil
}

// checkNested returns an error if the wait would deadlock with an enclosing lockctl. A pool needs only one other member.
func checkNested(ctx context.Context, r *runner.Runner, o holdOptions) (err error) {
	if !o.Any {
		return r.CheckNested(ctx, o.Names, o.Shared || o.Semaphore)
	}
	for _, name := range o.Names {
		if err = r.CheckNested(ctx, []string{name}, o.Shared || o.Semaphore); err == nil {
			break
		}
	}
	return err
}

// explainHeld returns the error for a hold command that failed with err after being blocked as held describes.
func explainHeld(ctx context.Context, r *runner.Runner, o holdOptions, held *recipes.HeldError, err error) error {
	expired := cmdutil.IsContended(err)
	switch {
	case o.Any && o.Try && len(o.Names) > 1:
		return cmdutil.Contendedf("none of the %d locks is available: %v", len(o.Names), held)
	case held.Freeze != nil && o.Try:
		return explain.FrozenError(fmt.Sprintf("lock %q", held.Name), held)
	case held.Freeze != nil && expired:
		return explain.TimeoutError(r, o.what(), output.FreezeText(*held.Freeze, held.Name, time.Now()))
	}
	// An exclusive --try reads the first entry, so its error already names a holder.
	tried := o.Try && (o.Shared || o.Semaphore)
	if !expired && !tried {
		return err
	}
	text := explain.BlockerText(r, held, "held")
	if o.Path == "" { // a lock at a custom path cannot be inspected
		if lock, ok := explain.RereadLock(ctx, r, held.Name); ok {
			text = explain.HoldersText(lock)
		}
	}
	if tried || len(o.Names) > 1 {
		text = fmt.Sprintf("lock %q is %s", held.Name, text)
	}
	if tried {
		return cmdutil.Contendedf("%s", text)
	}
	return explain.TimeoutError(r, o.what(), text)
}
