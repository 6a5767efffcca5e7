// Package health runs the health checks of an election's candidate, for package election and for "lockctl elect". The settings
// and their defaults are those of Docker.
package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// The defaults of a [Check].
const (
	DefaultInterval = 30 * time.Second
	DefaultTimeout  = 30 * time.Second
	DefaultRetries  = 3
)

const (
	// startInterval limits the interval while a check is waiting for its first success.
	startInterval = 5 * time.Second
	// minCycle is the least time from the start of a term that ends unhealthy to the candidate's next campaign.
	minCycle = 10 * time.Second
	// maxRunning limits the goroutines of a probe that ignores its timeout.
	maxRunning = 10
	// noteTimeout limits the write of the reason, and noteLinger gives observers that poll or reread the time to see it.
	noteTimeout = 2 * time.Second
	noteLinger  = time.Second
)

// ErrUnhealthy matches the reason why a candidate is not campaigning, or a leader has to resign.
var ErrUnhealthy = errors.New("unhealthy")

// A Check describes how to check a candidate. Zero values select the defaults.
type Check struct {
	Probe                          func(context.Context) error
	Interval, Timeout, StartPeriod time.Duration
	Retries                        int
	// Report logs a change of health. message is constant, and err has the details.
	Report func(level slog.Level, message string, err error)
}

// A Monitor applies a Check to the successive campaigns and terms of one candidate. A nil Monitor considers it healthy.
type Monitor struct {
	check     Check
	running   atomic.Int32 // calls of Probe that have not returned
	notBefore time.Time    // the earliest start of the next campaign
}

// New returns a Monitor, or nil if c has no Probe.
func New(c Check) *Monitor {
	if c.Probe == nil {
		return nil
	}
	c.Interval, c.Timeout, c.Retries = cmp.Or(c.Interval, DefaultInterval), cmp.Or(c.Timeout, DefaultTimeout), cmp.Or(c.Retries, DefaultRetries)
	return &Monitor{check: c}
}

// Cooldown returns how much longer the candidate must stay out of the election, because its last term ended unhealthy.
func (m *Monitor) Cooldown() time.Duration {
	if m == nil {
		return 0
	}
	return max(time.Until(m.notBefore), 0)
}

// Campaign calls campaign once a check has passed, and returns its result. If a check fails in the meantime, Campaign cancels
// that call and starts over. If ctx is done while the check is failing, the error matches both ctx's error and ErrUnhealthy.
func (m *Monitor) Campaign(ctx context.Context, campaign func(context.Context) error) error {
	if m == nil {
		return campaign(ctx)
	}
	if err := retry.Sleep(ctx, m.Cooldown()); err != nil {
		return err
	}
	for failure := m.probe(ctx); ; {
		if err := m.awaitPass(ctx, failure); err != nil {
			return err
		}
		waiting, cancel := context.WithCancel(ctx)
		var checks sync.WaitGroup
		checks.Go(func() {
			defer cancel()
			failure = m.awaitFailure(waiting)
		})
		err := campaign(waiting)
		cancel()
		checks.Wait()
		if err == nil || failure == nil || ctx.Err() != nil {
			return err
		}
	}
}

// awaitPass repeats the check, whose latest result is failure, until it passes.
func (m *Monitor) awaitPass(ctx context.Context, failure error) error {
	if failure == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	m.check.Report(slog.LevelWarn, "candidate is unhealthy", fmt.Errorf("not campaigning until the health check passes: %w", failure))
	for retry.Sleep(ctx, min(m.check.Interval, startInterval)) == nil {
		switch err := m.probe(ctx); {
		case err == nil:
			m.check.Report(slog.LevelInfo, "candidate is healthy", errors.New("the health check passes; campaigning"))
			return nil
		case ctx.Err() == nil:
			failure = err
		}
	}
	return fmt.Errorf("%w: %w: %w", ctx.Err(), ErrUnhealthy, failure)
}

// awaitFailure returns the error of the first check that fails, or nil if ctx is done first.
func (m *Monitor) awaitFailure(ctx context.Context) error {
	for retry.Sleep(ctx, m.check.Interval) == nil {
		if err := m.probe(ctx); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// A Term is the hold of a leader.
type Term interface {
	Context() context.Context
	NoteFailure(ctx context.Context, reason string) error
}

// Lead checks a leader until ctx is done or stop is called. If the leader is unhealthy, Lead calls abort, which must start
// stopping its work, and records the reason. Call stop before resigning: it returns that reason, or nil.
func (m *Monitor) Lead(ctx context.Context, term Term, abort func(reason error)) (stop func() error) {
	if m == nil {
		return func() error { return nil }
	}
	ctx, cancel := context.WithCancel(ctx)
	start := time.Now()
	var reason error
	var checks sync.WaitGroup
	checks.Go(func() {
		if reason = m.awaitUnhealthy(ctx, start); reason == nil {
			return
		}
		abort(reason)
		m.check.Report(slog.LevelError, "leader is unhealthy", fmt.Errorf("stopping the work and resigning: %w", reason))
		m.note(term, reason)
	})
	return func() error {
		cancel()
		checks.Wait()
		if reason != nil {
			m.notBefore = start.Add(minCycle)
		}
		return reason
	}
}

// awaitUnhealthy returns an ErrUnhealthy after too many consecutive failures, or nil if ctx is done first.
func (m *Monitor) awaitUnhealthy(ctx context.Context, start time.Time) error {
	c := m.check
	for failures, startEnds := 0, start.Add(c.StartPeriod); ; {
		interval := c.Interval
		if time.Now().Before(startEnds) {
			interval = min(interval, startInterval)
		}
		if retry.Sleep(ctx, interval) != nil {
			return nil
		}
		starting := time.Now().Before(startEnds)
		switch err := m.probe(ctx); {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			failures, startEnds = 0, start
		case starting:
		case failures+1 < c.Retries:
			failures++
			c.Report(slog.LevelWarn, "health check failed", fmt.Errorf("health check failed (%d of %d): %w", failures, c.Retries, err))
		default:
			return fmt.Errorf("%w: %w", ErrUnhealthy, err)
		}
	}
}

// note stores the reason for the history.
func (m *Monitor) note(term Term, reason error) {
	ctx, cancel := context.WithTimeout(term.Context(), noteTimeout)
	defer cancel()
	if err := term.NoteFailure(ctx, reason.Error()); err != nil {
		m.check.Report(slog.LevelWarn, "cannot record why a leader resigns", fmt.Errorf("the history will not show the reason: %w", err))
		return
	}
	_ = retry.Sleep(term.Context(), noteLinger)
}

// probe runs one check. It returns at the timeout even if the probe does not.
func (m *Monitor) probe(ctx context.Context) error {
	if m.running.Load() >= maxRunning {
		return fmt.Errorf("%d earlier health checks have not returned", maxRunning)
	}
	limited, cancel := context.WithTimeout(ctx, m.check.Timeout)
	defer cancel()
	result := make(chan error, 1)
	m.running.Add(1)
	go func() { // exits when the probe returns
		defer m.running.Add(-1)
		result <- m.check.Probe(limited)
	}()
	select {
	case err := <-result:
		if limited.Err() == nil {
			return err
		}
	case <-limited.Done():
	}
	return cmp.Or(ctx.Err(), fmt.Errorf("the health check timed out after %v", m.check.Timeout))
}
