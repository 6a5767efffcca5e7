package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// staleWarningDelay is how long a watch must be interrupted before that is worth a warning. A routine failover is shorter.
const staleWarningDelay = 3 * time.Second

// A watchStatus tracks whether a watch is current, for a call whose results cannot express that. It reports a lasting
// interruption and its end as warnings. It is safe for concurrent use.
type watchStatus struct {
	client *Client
	ctx    context.Context // of the call; see WithWarnings
	what   string          // the watched object, such as `barrier "maintenance"`

	mu     sync.Mutex // held during a warning, so that the end of an interruption is reported after its start
	synced bool       // the watch has been current at some point
	cause  error      // why the watch is interrupted; otherwise nil
	timer  *time.Timer
	warned bool
	ended  bool
}

// newWatchStatus returns the status of a new watch. The caller must call stop when the watch ends.
func (c *Client) newWatchStatus(ctx context.Context, what string) *watchStatus {
	return &watchStatus{client: c, ctx: ctx, what: what}
}

// track returns a sink that updates s, and then calls sink.
func (s *watchStatus) track(sink func(driver.Event)) func(driver.Event) {
	return func(ev driver.Event) {
		switch ev.Type {
		case driver.Lost:
			s.interrupt(ev.Err)
		case driver.Synced:
			s.resume()
		}
		sink(ev)
	}
}

func (s *watchStatus) interrupt(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return
	}
	if s.cause == nil {
		var timer *time.Timer
		timer = time.AfterFunc(staleWarningDelay, func() {
			s.client.runInline(func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				if s.timer == timer && !s.warned {
					s.warned = true
					s.report(slog.LevelWarn, "watch is interrupted", fmt.Errorf("the current state of %s is unknown, retrying: %w", s.what, s.cause))
				}
			})
		})
		s.timer = timer
	}
	// A driver reports a lag only after it has lasted for a large part of the TTL.
	if errors.Is(cause, driver.ErrLagging) {
		s.timer.Reset(0)
	}
	s.cause = cmp.Or(mapError(cause), ErrUnavailable)
}

func (s *watchStatus) resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return
	}
	s.stopTimerLocked()
	if s.warned {
		s.report(slog.LevelInfo, "watch has caught up", fmt.Errorf("the state of %s is current again", s.what))
	}
	s.synced, s.cause, s.warned = true, nil, false
}

func (s *watchStatus) report(level slog.Level, message string, err error) {
	s.client.warn(s.ctx, level, message, &errdetail.WatchStatusError{Err: err})
}

// stop prevents further warnings and changes. A driver may still report events, because nothing waits for its watch to end.
func (s *watchStatus) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	s.stopTimerLocked()
}

func (s *watchStatus) stopTimerLocked() {
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}

// isCurrent reports whether the watch has reported the state, and has not been interrupted since.
func (s *watchStatus) isCurrent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.synced && s.cause == nil
}

// gaveUp returns the error for a wait whose context is done. It claims lastSeen, such as "still set", only if the watch is current.
func (s *watchStatus) gaveUp(lastSeen string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.cause != nil:
		return fmt.Errorf("%s: state unknown: %w", s.what, withContextError(s.ctx, s.cause))
	case !s.synced && errors.Is(s.ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("%s: state unknown: %w", s.what, errdetail.Errorf(ErrUnavailable, "no reply: %w", s.ctx.Err()))
	case !s.synced:
		return fmt.Errorf("%s: state unknown: %w", s.what, s.ctx.Err())
	}
	return fmt.Errorf("%s: %s: %w", s.what, lastSeen, s.ctx.Err())
}

// A waitFailures detects a waiter that keeps its session alive, but cannot follow its wait queue. In a full outage, the
// session is lost first, which the wait reports itself.
type waitFailures struct {
	since, last time.Time // of the consecutive failures
	warned      bool
}

// add records a failed step of qe's wait, and warns once the failures have lasted for a TTL.
func (f *waitFailures) add(ctx context.Context, qe *queueEntry, err error) {
	now, ttl := time.Now(), qe.session.ttl()
	if now.Sub(f.last) > ttl { // the step was waiting normally before it failed
		*f = waitFailures{since: now}
	}
	f.last = now
	if !f.warned && now.Sub(f.since) > ttl {
		f.warned = true
		qe.lock.client.warn(ctx, slog.LevelWarn, "cannot watch a wait queue",
			fmt.Errorf("%s: this waiter may miss its turn, because it cannot watch the wait queue; retrying: %w", qe.lock.describe(), mapError(err)))
	}
}
