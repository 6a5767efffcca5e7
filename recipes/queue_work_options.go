package recipes

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	maxConcurrency         = 10_000
	defaultShutdownTimeout = 7 * time.Second // leaves time to return the items within the 10 s that Docker allows
)

// WorkOptions configures [Queue.Work]. A nil *WorkOptions selects the defaults.
type WorkOptions struct {
	// Concurrency is the maximum number of handlers that run at a time, up to 10,000. Defaults to 1.
	Concurrency int
	// Timeout is the time after which a handler's context is canceled. Defaults to no timeout.
	Timeout time.Duration
	// Backoff returns the delay after a failed attempt, whose number starts at 1. It must be safe for concurrent use.
	// Defaults to ExponentialBackoff(10*time.Second, time.Hour), with which 10 attempts span about 75 minutes.
	Backoff func(attempt int) time.Duration
	// ShutdownTimeout is how long running handlers may continue after Work has stopped taking items, before their
	// contexts are canceled. A negative value cancels them immediately. Defaults to 7 s.
	ShutdownTimeout time.Duration
	// Drain makes Work return when there is nothing left to wait for, as described for [Queue.TakeRemaining].
	Drain bool
	// Notify receives the outcome of each attempt, and reports of outages. It must be safe for concurrent use, and it
	// blocks the goroutine that processes the next item, which may already be claimed. If it is nil, failed attempts and
	// outages are reported as described for [Trace].Warned.
	Notify func(WorkEvent)
}

func (o *WorkOptions) withDefaults() (opts WorkOptions, err error) {
	if o != nil {
		opts = *o
	}
	switch {
	case opts.Concurrency < 0 || opts.Concurrency > maxConcurrency:
		return opts, &InvalidError{Field: "WorkOptions.Concurrency", Problem: fmt.Sprintf("must be from 1 to %d", maxConcurrency)}
	case opts.Timeout < 0:
		return opts, &InvalidError{Field: "WorkOptions.Timeout", Problem: "must not be negative"}
	case opts.Backoff == nil:
		opts.Backoff = ExponentialBackoff(10*time.Second, time.Hour)
	}
	opts.Concurrency, opts.ShutdownTimeout = cmp.Or(opts.Concurrency, 1), cmp.Or(opts.ShutdownTimeout, defaultShutdownTimeout)
	return opts, nil
}

// ExponentialBackoff returns a WorkOptions.Backoff whose delay starts at first and doubles with each attempt, up to limit.
// Jitter shortens each delay by up to a quarter, so that items that failed together are not retried together.
func ExponentialBackoff(first, limit time.Duration) func(attempt int) time.Duration {
	first, limit = max(first, 0), max(limit, 0)
	return func(attempt int) time.Duration {
		delay := limit
		if doublings := max(attempt, 1) - 1; first <= limit>>doublings {
			delay = first << doublings
		}
		return delay - rand.N(delay/4+1)
	}
}
