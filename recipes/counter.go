package recipes

import (
	"context"
	"fmt"
	"math"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Counter is an integer shared by all processes. It is built on a [Register] of int64 and persists after
// its users exit. A Counter is safe for concurrent use.
//
// Add costs one read and one commit, plus one more of each for every concurrent Add that it conflicts with.
// After a conflict, a client's goroutines take turns, so only other clients cause further conflicts.
type Counter struct {
	register *registerRef[int64]
}

// Counter returns the counter with the given name, without contacting the backend. Names follow the rules of
// [Client.Mutex]. A counter is unrelated to a register of the same name. It returns [ErrInvalid] for an
// invalid name.
func (c *Client) Counter(name string) (*Counter, error) {
	register, err := newRegisterRef[int64](c, driver.SpaceCounter, name)
	return &Counter{register}, err
}

// NewCounter is equivalent to [Client.Counter].
//
// Deprecated: Use [Client.Counter].
func NewCounter(c *Client, name string) (*Counter, error) { return c.Counter(name) }

// Name returns the name of the counter.
func (c *Counter) Name() string { return c.register.name }

// Get returns the counter's value, which is 0 before the first Add. It returns the errors of [Register.Get].
func (c *Counter) Get(ctx context.Context) (int64, error) {
	v, err := asRegister(c.register).Get(ctx)
	return v.Value, err
}

// Add adds delta, which may be negative, and returns the new value.
//
// If the result would overflow an int64, Add returns [ErrInvalid] and leaves the counter unchanged. Other
// errors are those of [Register.Update]. After [ErrUnavailable], delta may or may not have been added.
func (c *Counter) Add(ctx context.Context, delta int64) (int64, error) {
	v, err := asRegister(c.register).Update(ctx, func(n int64) (int64, error) {
		if delta > 0 && n > math.MaxInt64-delta || delta < 0 && n < math.MinInt64-delta {
			return n, &InvalidError{Field: "delta", Problem: fmt.Sprintf("would overflow the 64-bit counter, whose value is %d", n)}
		}
		return n + delta, nil
	})
	return v.Value, err
}
