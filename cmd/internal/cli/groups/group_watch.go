package groups

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
)

// errCaughtUp restarts a watch after an outage. Only a new watch reports a list that has not changed.
var errCaughtUp = errors.New("the watch has caught up")

func runGroupWatch(ctx context.Context, env *cmdutil.Env, name string) (err error) {
	ctx, c, err := backend.ConnectReader(ctx, env, backend.NoTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	w := &groupWatcher{env: env, name: name}
	return c.KeepReading(ctx, func(ctx context.Context, c *backend.Conn) error {
		for {
			if err := w.watch(ctx, c); !errors.Is(err, errCaughtUp) {
				return err
			}
		}
	})
}

// A groupWatcher prints the output of "lockctl group watch".
type groupWatcher struct {
	env  *cmdutil.Env
	name string

	mu     sync.Mutex // warnings arrive on another goroutine
	last   []recipes.Member
	listed bool // last is valid
	stale  bool // the running watch has caused an "unreachable" event
}

// watch prints changes until it fails, or returns errCaughtUp.
func (w *groupWatcher) watch(ctx context.Context, c *backend.Conn) error {
	group, err := c.Recipes.Group(w.name)
	if err != nil {
		return err
	}
	w.mu.Lock()
	w.stale = false
	w.mu.Unlock()
	watching, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	warned := func(warning error) {
		c.Recipes.Warn(ctx, warning)
		if err := w.printStatus(c, warning); err != nil {
			stop(err)
		}
	}
	for members, err := range group.Watch(recipes.WithWarnings(watching, warned)) {
		if ctx.Err() == nil && watching.Err() != nil {
			return context.Cause(watching)
		}
		if err == nil {
			err = w.printMembers(c, members)
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(watching)
}

func (w *groupWatcher) printMembers(c *backend.Conn, members []recipes.Member) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stale { // the list may predate the outage, and the next watch reports the current one
		return nil
	}
	err := output.WriteMemberChanges(w.env, c, w.name, w.last, members, !w.listed)
	w.last, w.listed = members, true
	return err
}

// printStatus prints the JSON event for the start of an outage, and returns errCaughtUp at its end. Before the first list, a
// consumer has nothing that could be stale.
func (w *groupWatcher) printStatus(c *backend.Conn, warning error) error {
	status, ok := errors.AsType[*recipes.Warning](warning)
	if !ok || !w.env.JSON() || !errors.As(warning, new(*errdetail.WatchStatusError)) {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch interrupted := status.Level > slog.LevelInfo; {
	case interrupted && w.listed:
		w.stale = true
		return output.WriteGroupOutage(w.env, c, w.name, w.last, warning)
	case !interrupted && w.stale:
		return errCaughtUp
	}
	return nil
}
