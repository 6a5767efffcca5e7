package recipes

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Expires reports whether the backend honors the TTL of [Snapshot.SwapExpiring] for this register. Currently, only Redis
// does, and only for the state of rate limiters. Expires sends no request.
func (r *Register[T]) Expires() bool { return expirer(r.client.store, r.queue.Space) != nil }

// SwapExpiring is like [Snapshot.Swap], for a value that is irrelevant once ttl has passed. If [Register.Expires] reports
// true and ttl is positive, the backend then deletes the value, unless the register was written again. Otherwise the value
// stays until a client deletes it.
func (s Snapshot[T]) SwapExpiring(ctx context.Context, value T, ttl time.Duration) (Snapshot[T], error) {
	return s.swap(ctx, value, ttl)
}

// swapOnce sends one write, which expires after ttl if that is positive and the store supports it.
func (c *Client) swapOnce(ctx context.Context, old driver.Entry, data []byte, ttl time.Duration) (driver.Entry, error) {
	if e := expirer(c.store, old.Queue.Space); ttl > 0 && e != nil {
		return e.SwapExpiring(ctx, old, data, ttl)
	}
	return c.store.Swap(ctx, old, data)
}

// expirer returns store as a driver.Expirer, or nil if it does not expire the registers of a space.
func expirer(store driver.Store, space string) driver.Expirer {
	if e, ok := store.(driver.Expirer); ok && e.Expires(space) {
		return e
	}
	return nil
}

// Expires implements driver.Expirer.
func (s tracedStore) Expires(space string) bool { return expirer(s.Store, space) != nil }

// SwapExpiring implements driver.Expirer.
func (s tracedStore) SwapExpiring(ctx context.Context, old driver.Entry, value []byte, ttl time.Duration) (driver.Entry, error) {
	start := time.Now()
	entry, err := expirer(s.Store, old.Queue.Space).SwapExpiring(ctx, old, value, ttl)
	s.report(ctx, start, "swap", displayName(old.Queue), err)
	return entry, err
}
