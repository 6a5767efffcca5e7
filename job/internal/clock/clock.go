// Package clock abstracts the wall clock and the monotonic clock for package job, so that tests can replace them.
package clock

import (
	"context"
	"sync"
	"time"
)

// pollInterval is the longest wait before the wall clock is checked again. Timers don't notice when the clock is set or
// the machine is suspended.
const pollInterval = 10 * time.Second

// A Clock provides the current time and timers that follow the wall clock.
type Clock interface {
	Now() time.Time
	// Monotonic returns the time since an arbitrary origin. Setting the wall clock does not affect it.
	Monotonic() time.Duration
	// Until returns a channel that receives a value at the deadline or earlier, so the caller must check the time
	// again. A zero deadline never arrives. Call stop to release the timer.
	Until(deadline time.Time) (fired <-chan time.Time, stop func())
	// Reference returns the time to check this clock against, which is normally the result of readBackend.
	Reference(ctx context.Context, readBackend Reader) (time.Time, error)
}

// A Reader reads another machine's clock.
type Reader func(context.Context) (time.Time, error)

type key struct{}

// With returns a context that carries c.
func With(ctx context.Context, c Clock) context.Context { return context.WithValue(ctx, key{}, c) }

// From returns the context's clock, or the system clock if it has none.
func From(ctx context.Context) Clock {
	if c, ok := ctx.Value(key{}).(Clock); ok {
		return c
	}
	return systemClock{}
}

type systemClock struct{}

// origin is the zero point of the system clock's monotonic time.
var origin = time.Now()

func (systemClock) Now() time.Time { return time.Now() }

func (systemClock) Monotonic() time.Duration { return time.Since(origin) }

func (systemClock) Until(deadline time.Time) (<-chan time.Time, func()) {
	d := pollInterval
	if !deadline.IsZero() {
		d = min(d, time.Until(deadline))
	}
	t := time.NewTimer(d)
	return t.C, func() { t.Stop() }
}

func (systemClock) Reference(ctx context.Context, readBackend Reader) (time.Time, error) {
	return readBackend(ctx)
}

// A Fake is a manually advanced time source for several clocks, each of which can have its own skew. A Fake and its
// clocks are safe for concurrent use.
type Fake struct {
	mu     sync.Mutex
	now    time.Time
	timers map[chan time.Time]timer
}

type timer struct {
	clock    *FakeClock
	deadline time.Time
}

// NewFake returns a Fake that starts at now.
func NewFake(now time.Time) *Fake {
	return &Fake{now: now, timers: map[chan time.Time]timer{}}
}

// Advance moves the time forward by d.
func (f *Fake) Advance(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.now = f.now.Add(d)
	f.wake()
}

// wake fires the timers that are due. f.mu must be held.
func (f *Fake) wake() {
	for c, s := range f.timers {
		if now := f.now.Add(s.clock.skew); !s.deadline.After(now) {
			c <- now
			delete(f.timers, c)
		}
	}
}

// Waiting returns the number of pending timers.
func (f *Fake) Waiting() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.timers)
}

// Clock returns a clock that is ahead of the Fake's time by skew, which may be negative.
func (f *Fake) Clock(skew time.Duration) *FakeClock { return &FakeClock{fake: f, skew: skew} }

// A FakeClock is a Clock that follows a Fake with an adjustable skew.
type FakeClock struct {
	fake *Fake
	skew time.Duration // guarded by fake.mu
}

// SetSkew sets how far the clock is ahead of the Fake's time.
func (c *FakeClock) SetSkew(skew time.Duration) {
	c.fake.mu.Lock()
	defer c.fake.mu.Unlock()
	c.skew = skew
	c.fake.wake()
}

// Now implements Clock.
func (c *FakeClock) Now() time.Time {
	c.fake.mu.Lock()
	defer c.fake.mu.Unlock()
	return c.fake.now.Add(c.skew)
}

// Monotonic implements Clock.
func (c *FakeClock) Monotonic() time.Duration {
	c.fake.mu.Lock()
	defer c.fake.mu.Unlock()
	return c.fake.now.Sub(time.Unix(0, 0))
}

// Reference implements Clock. It returns the Fake's time, without the skew.
func (c *FakeClock) Reference(context.Context, Reader) (time.Time, error) {
	return c.fake.Clock(0).Now(), nil
}

// Until implements Clock.
func (c *FakeClock) Until(deadline time.Time) (<-chan time.Time, func()) {
	f, ch := c.fake, make(chan time.Time, 1)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !deadline.IsZero() {
		f.timers[ch] = timer{c, deadline}
		f.wake()
	}
	return ch, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.timers, ch)
	}
}
