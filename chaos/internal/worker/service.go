package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// This file checks what a service relies on with default options: that nested work is not reported as failed once it has
// finished, and that a shutdown lets running work finish.

// minShutdownGrace is less than the default grace period of jobs and queue workers.
const minShutdownGrace = 6 * time.Second

// underLock calls work under the lock of one of a few accounts, and returns nil if work has run. Package check then treats a
// second run as a violation.
func (l *loop) underLock(ctx context.Context, work func(held context.Context)) error {
	account, err := l.client.Mutex(fmt.Sprint("accounts/", l.rand.IntN(8)), nil)
	if err != nil {
		return err
	}
	var ran, intact bool
	err = account.Do(ctx, func(held context.Context, hold *recipes.Hold) error {
		work(held)
		ran, intact = true, hold.Context().Err() == nil && time.Until(hold.Deadline()) > clockTolerance
		return nil
	})
	if !ran {
		return err
	}
	l.log.Add(history.Event{Type: history.Finished, Name: "nested"})
	lost, _ := errors.AsType[*recipes.LostError](err)
	switch {
	case err == nil:
	case lost == nil || !lost.Succeeded:
		l.violation("nested", "cannot tell that its work has succeeded: %v", err)
	case intact && lost.Reason == recipes.LostExpired && l.config.ExactClocks: // only the store can reveal an earlier loss
		l.violation("nested", "held its lock until its work had finished, but received: %v", err)
	}
	return nil
}

// watchShutdown checks that work, which is running, outlives the cancellation of service. Call stop when the work has ended.
func (l *loop) watchShutdown(service, work context.Context) (stop func()) {
	began := make(chan time.Time, 1)
	stopWatching := context.AfterFunc(service, func() { began <- time.Now() })
	late := service.Err() != nil // the grace period has started at an unknown time
	return func() {
		if stopWatching() || late {
			return
		}
		took := time.Since(<-began)
		l.log.Add(history.Event{Type: history.Finished, Name: "shutdown"})
		if cause := context.Cause(work); cause != nil && !errors.Is(cause, recipes.ErrLost) && took < minShutdownGrace && l.config.ExactClocks {
			l.violation("shutdown", "had its work canceled %v after the start of a shutdown: %v", took, cause)
		}
	}
}

func (l *loop) violation(check, format string, args ...any) {
	l.log.Add(history.Event{Type: history.Violation, Name: check, Err: l.config.Proc + " " + fmt.Sprintf(format, args...)})
}
