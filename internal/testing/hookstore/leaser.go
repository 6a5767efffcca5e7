package hookstore

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Leaser intercepts the writes to a [driver.Leaser], and hides its optional interfaces.
type Leaser struct {
	Hooks
	driver.Leaser
}

// Acquire implements [driver.Leaser].
func (l *Leaser) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (got driver.Lease, err error) {
	err = l.do(ctx, "Acquire", "", func() (err error) {
		got, err = l.Leaser.Acquire(context.WithoutCancel(ctx), want, ttl) // a request that was sent cannot be recalled
		return err
	})
	return got, err
}

// Renew implements [driver.Leaser].
func (l *Leaser) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) error {
	return l.do(ctx, "Renew", "", func() error { return l.Leaser.Renew(ctx, lease, ttl) })
}

// Release implements [driver.Leaser].
func (l *Leaser) Release(ctx context.Context, lease driver.Lease) error {
	return l.do(ctx, "Release", "", func() error { return l.Leaser.Release(ctx, lease) })
}

// Reassign implements [driver.Leaser].
func (l *Leaser) Reassign(ctx context.Context, lease driver.Lease, id string) error {
	return l.do(ctx, "Reassign", "", func() error { return l.Leaser.Reassign(ctx, lease, id) })
}
