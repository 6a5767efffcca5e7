package recipes

import (
	"context"
	"fmt"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// checkCaller returns an error if ctx is restricted to a caller that does not own e; see detach.WithCaller. Neither a key nor
// an ID proves ownership, because listings reveal both.
func checkCaller(ctx context.Context, e driver.Entry) error {
	name := sanitize(detach.CallerOf(ctx))
	if name == "" {
		return nil
	}
	// A process has a PID, so the command lockctl of a user lockctl does not pass for a caller of that name.
	if o := readEntry(e).Owner; o.Program != name || o.User != name || o.PID != 0 {
		return fmt.Errorf("%w: %w", ErrDenied, detach.ErrNotOwn)
	}
	return nil
}

// checkCallerOwns is checkCaller for a key. It returns false if the hold has ended, and reads it only if ctx has a caller.
func (s detachedHolds) checkCallerOwns(ctx context.Context, key HoldKey) (exists bool, err error) {
	if detach.CallerOf(ctx) == "" {
		return true, nil
	}
	return s.change(ctx, key, checkCaller)
}
