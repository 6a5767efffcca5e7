package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/lockctl/lockctl/recipes"
)

// A traceLedger checks that the hooks of a recipes.Trace come in pairs. Metrics drift if they don't.
type traceLedger struct {
	mu   sync.Mutex
	open map[string]int // started minus ended; it has no zeros
}

func (t *traceLedger) add(n int, what string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[what] += n
	if t.open[what] == 0 {
		delete(t.open, what)
	}
}

func (t *traceLedger) trace() *recipes.Trace {
	t.open = map[string]int{}
	wait := func(n int, h recipes.HoldInfo) { t.add(n, fmt.Sprintf("wait for %s %q", h.Kind, h.Name)) }
	hold := func(n int, h recipes.HoldInfo) {
		t.add(n, fmt.Sprintf("hold of %s %q with token %d", h.Kind, h.Name, h.Token))
	}
	return &recipes.Trace{
		Waiting: func(_ context.Context, h recipes.HoldInfo) { wait(1, h) },
		GaveUp:  func(_ context.Context, h recipes.HoldInfo) { wait(-1, h) },
		Granted: func(ctx context.Context, h recipes.HoldInfo) context.Context {
			wait(-1, h)
			hold(1, h)
			return ctx
		},
		Released:      func(_ context.Context, h recipes.HoldInfo) { hold(-1, h) },
		Lost:          func(_ context.Context, h recipes.HoldInfo) { hold(-1, h) },
		SessionOpened: func(s recipes.SessionInfo) { t.add(1, "session "+s.ID) },
		SessionEnded:  func(s recipes.SessionInfo) { t.add(-1, "session "+s.ID) },
		// Setting these hooks makes waiters read their positions, and wraps the driver.
		Blocked:   func(context.Context, recipes.WaitInfo) {},
		Requested: func(context.Context, recipes.RequestInfo) {},
	}
}

// check returns an error if a hook has had no counterpart. The clients must be closed.
func (t *traceLedger) check() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.open) == 0 {
		return nil
	}
	first, problem := slices.Min(slices.Collect(maps.Keys(t.open))), "never ended"
	if t.open[first] < 0 {
		problem = "ended more often than it started"
	}
	return fmt.Errorf("the traced %s %s (unpaired in total: %d)", first, problem, len(t.open))
}
