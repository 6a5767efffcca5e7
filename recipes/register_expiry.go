package recipes

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Expires reports whether the backend honors the TTL of [Snapshot.SwapExpiring] for this register. Currently, only Redis
// does, and only for the state of rate limiters. Expires sends no request.
func (r *Register[T]) Expires() bool { return r.client.store.expires(r.queue.Space) }

// SwapExpiring is like [Snapshot.Swap], for a value that is irrelevant once ttl has passed. If [Register.Expires] reports
// true and ttl is positive, the backend then deletes the value, unless the register was written again. Otherwise the value
// stays until a client deletes it.
func (s Snapshot[T]) SwapExpiring(ctx context.Context, value T, ttl time.Duration) (Snapshot[T], error) {
	return s.swap(ctx, value, ttl)
}

// swapOnce sends one write, which expires after ttl if that is positive and the store supports it.
func (c *Client) swapOnce(ctx context.Context, old driver.Entry, data []byte, ttl time.Duration) (driver.Entry, error) {
	if ttl > 0 && c.store.expires(old.Queue.Space) {
		return c.store.expirer.SwapExpiring(ctx, old, data, ttl)
	}
	return c.store.Swap(ctx, old, data)
}
