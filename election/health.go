package election

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/health"
	"github.com/lockctl/lockctl/recipes"
)

// ErrUnhealthy means that [RunOptions.HealthCheck] has failed. The error also matches the check's last error.
var ErrUnhealthy = health.ErrUnhealthy

// stuckAfter is how long the work of an unhealthy leader may ignore its cancellation before Run warns.
const stuckAfter = 10 * time.Second

var errStuck = errors.New("this process remains the leader, because its work has not returned; stop the process")

func (e *Election) newMonitor(ctx context.Context, o RunOptions) *health.Monitor {
	return health.New(health.Check{
		Probe: o.HealthCheck, Interval: o.HealthInterval, Timeout: o.HealthTimeout, Retries: o.HealthRetries, StartPeriod: o.HealthStartPeriod,
		Report: func(level slog.Level, message string, err error) { e.warn(ctx, level, message, err) },
	})
}

func (e *Election) warn(ctx context.Context, level slog.Level, message string, err error) {
	e.client.Warn(ctx, &recipes.Warning{Level: level, Message: message, Err: fmt.Errorf("election %q: %w", e.name, err)})
}

// checkHealth cancels the lead's context if it is unhealthy. Call stop once its work has drained, to get the reason or nil.
func (l *Lead) checkHealth(monitor *health.Monitor) (stop func() error) {
	var watchdog sync.WaitGroup
	stopChecks := monitor.Lead(l.ctx, l.hold, func(reason error) {
		l.cancel(fmt.Errorf("election %q: %w", l.election.name, reason))
		watchdog.Go(func() {
			select {
			case <-l.drained:
			case <-l.hold.Context().Done():
			case <-time.After(stuckAfter):
				l.election.warn(l.ctx, slog.LevelError, "unhealthy leader ignores cancellation", errStuck)
			}
		})
	})
	return func() error {
		defer watchdog.Wait()
		if reason := stopChecks(); reason != nil {
			return fmt.Errorf("election %q: %w", l.election.name, reason)
		}
		return nil
	}
}
