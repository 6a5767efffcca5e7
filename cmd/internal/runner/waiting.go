package runner

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/recipes"
)

// reportInterval is the shortest time between two reports of one wait.
const reportInterval = time.Minute

// ReportsWaits reports whether to log what lockctl is waiting for. On a terminal or in a CI log, silence would look like
// a hang. Under cron, any output would be mailed.
func (r *Runner) ReportsWaits() bool { return r.Verbose || !r.Quiet && r.Env.Attended() }

// ReportLongWait is like Env.ReportLongWait, and honors --quiet and --verbose.
func (r *Runner) ReportLongWait(what string) (stop func()) {
	if !r.ReportsWaits() {
		return func() {}
	}
	return r.Env.LogLongWait(what)
}

// A waitReporter logs what blocks a command, and again when that changes. A command waits for one lock at a time,
// or for the members of a pool, of which it reports the first few.
type waitReporter struct {
	log func(format string, args ...any)

	mu       sync.Mutex
	quiet    *time.Timer       // runs for reportInterval after a report; otherwise nil
	pending  *recipes.WaitInfo // the latest change during that time
	readAt   time.Time         // of pending
	reported []string          // the names of the locks that were reported during this wait
}

func (w *waitReporter) trace() *recipes.Trace {
	return &recipes.Trace{
		Blocked: w.blocked,
		GaveUp:  func(context.Context, recipes.HoldInfo) { w.reset() },
		Granted: func(ctx context.Context, _ recipes.HoldInfo) context.Context {
			w.reset()
			return ctx
		},
	}
}

func (w *waitReporter) blocked(_ context.Context, info recipes.WaitInfo) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(w.reported, info.Name) {
		w.reported = append(w.reported, info.Name)
		w.stopLocked()
		defer w.warnIfOwnRun(info)
	}
	w.pending, w.readAt = &info, time.Now()
	if w.quiet == nil {
		w.flushLocked()
	}
}

// warnIfOwnRun points out a wait for a detached hold that links to the same CI run.
func (w *waitReporter) warnIfOwnRun(info recipes.WaitInfo) {
	if holders := info.Lock.Holders(); len(holders) > 0 && holders[0].IsDetached() && info.Owner.Link != "" && holders[0].Owner.Link == info.Owner.Link {
		w.log("warning: this CI run already holds lock %q; to use that hold, pass the same --id to acquire and hold", info.Name)
	}
}

func (w *waitReporter) flushLocked() {
	w.quiet = nil
	if w.pending == nil {
		return
	}
	w.log("%s", output.WaitReport(*w.pending, time.Since(w.readAt), time.Now()))
	w.pending = nil
	w.quiet = time.AfterFunc(reportInterval, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.flushLocked()
	})
}

func (w *waitReporter) reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reported = nil
	w.stopLocked()
}

func (w *waitReporter) stopLocked() {
	if w.quiet != nil {
		w.quiet.Stop()
	}
	w.quiet, w.pending = nil, nil
}
