package delivery

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Leaser passes each call through the gate as one request. It is the adapter for stores that have no
// wire protocol.
func Leaser(gate *Gate, store driver.Leaser) driver.Leaser {
	gated := &gatedLeaser{store, gate}
	if watcher, ok := store.(driver.ReleaseWatcher); ok {
		return struct {
			*gatedLeaser
			driver.ReleaseWatcher
		}{gated, watcher}
	}
	return gated
}

type gatedLeaser struct {
	driver.Leaser
	gate *Gate
}

func (l *gatedLeaser) VariableTTL() bool {
	variable, ok := l.Leaser.(driver.VariableTTL)
	return ok && variable.VariableTTL()
}

func (l *gatedLeaser) DetachesLeases() bool {
	detacher, ok := l.Leaser.(driver.LeaseDetacher)
	return ok && detacher.DetachesLeases()
}

func (l *gatedLeaser) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	return PassCall(ctx, l.gate, Request{Name: "Acquire", Write: true}, func(ctx context.Context) (driver.Lease, error) {
		return l.Leaser.Acquire(ctx, want, ttl)
	})
}

func (l *gatedLeaser) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) error {
	_, err := PassCall(ctx, l.gate, Request{Name: "Renew", Write: true}, func(ctx context.Context) (any, error) {
		return nil, l.Leaser.Renew(ctx, lease, ttl)
	})
	return err
}

func (l *gatedLeaser) Release(ctx context.Context, lease driver.Lease) error {
	_, err := PassCall(ctx, l.gate, Request{Name: "Release", Write: true}, func(ctx context.Context) (any, error) {
		return nil, l.Leaser.Release(ctx, lease)
	})
	return err
}

func (l *gatedLeaser) Reassign(ctx context.Context, lease driver.Lease, id string) error {
	_, err := PassCall(ctx, l.gate, Request{Name: "Reassign", Write: true}, func(ctx context.Context) (any, error) {
		return nil, l.Leaser.Reassign(ctx, lease, id)
	})
	return err
}

func (l *gatedLeaser) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	return PassCall(ctx, l.gate, Request{Name: "List"}, func(ctx context.Context) ([]driver.Lease, error) {
		return l.Leaser.List(ctx, scope)
	})
}

// PassCall presents a function call to the gate as the request r.
func PassCall[T any](ctx context.Context, gate *Gate, r Request, call func(context.Context) (T, error)) (result T, err error) {
	r.Send = func(Fault) { result, err = call(ctx) }
	r.Replay = func() {
		ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
		defer cancel()
		_, _ = call(ctx) // the store may reject the copy
	}
	if cut := gate.Pass(ctx, r); cut != nil {
		var none T
		return none, cut
	}
	return result, err
}
