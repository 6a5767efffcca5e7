// Package retry implements exponential backoff with jitter, and a grace period for requests that are costly to interrupt.
package retry

import (
	"context"
	"math/rand/v2"
	"time"
)

// The default initial and maximum delays of a Backoff.
const (
	DefaultInitial = 20 * time.Millisecond
	DefaultMax     = time.Second
)

// A Backoff computes the delays between retries of one operation. The delay doubles after each attempt, up to a
// maximum. The zero value uses the defaults. A Backoff is not safe for concurrent use.
type Backoff struct {
	Initial time.Duration // initial delay; 0 selects the default
	Max     time.Duration // maximum delay; 0 selects the default

	delay time.Duration // next delay, before jitter; 0 until the first call to Next
}

// Next returns the jittered delay before the next attempt, and advances the backoff.
func (b *Backoff) Next() time.Duration {
	first, last := b.Initial, b.Max
	if first == 0 {
		first = DefaultInitial
	}
	if last == 0 {
		last = DefaultMax
	}
	delay := max(b.delay, first)
	b.delay = min(2*delay, last)
	return Jitter(delay)
}

// Wait sleeps for the next delay, or until ctx is canceled.
func (b *Backoff) Wait(ctx context.Context) { _ = Sleep(ctx, b.Next()) }

// Reset restores the initial delay. Call it after a success.
func (b *Backoff) Reset() { b.delay = 0 }

// Jitter returns a random duration between d/2 and d, so that clients don't retry in lockstep.
func Jitter(d time.Duration) time.Duration { return d/2 + rand.N(d/2+1) }

// Sleep waits for d. If ctx is canceled first, it returns the context's error.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}
