package recipes

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// observeDelay is how long a wait must last before it is worth a goroutine and a waitRecord. It is also the interval
	// at which a waiter that yields checks for a deadlock.
	observeDelay = 500 * time.Millisecond
	// firstReportDelay is how long a wait must last before Trace.Blocked is called.
	firstReportDelay = 2 * time.Second
)

// A waitObserver accompanies one call that acquires a lock. If the call lasts, the observer publishes what the caller
// holds, checks for a deadlock, and reports to Trace.Blocked. Until then, it costs only a timer. A nil *waitObserver does
// nothing.
type waitObserver struct {
	lock     *lockable
	kind     Kind
	since    time.Time
	holds    *Hold    // the caller's innermost hold, or nil
	sessions []string // see WithEnclosingSessions
	timer    *time.Timer
	abort    context.CancelCauseFunc // nil unless the waiter yields to end a deadlock

	mu        sync.Mutex
	ended     bool
	stop      context.CancelFunc // stops run; nil until it starts
	entry     string             // see setEntry
	exclusive bool               // the caller needs the whole lock, wherever its entry is
}

type (
	observerKey  struct{}
	enclosingKey struct{}
)

// WithEnclosingSessions returns a context that declares that the holds of other sessions cannot end while a
// call with this context waits, because their processes wait for this one. Deadlock detection and freezes then
// treat those holds as the caller's. The lockctl command uses it when it runs under another lockctl.
//
// The holds of this process need no declaration, if the context is derived from [Hold.Context].
func WithEnclosingSessions(ctx context.Context, sessionIDs ...string) context.Context {
	return context.WithValue(ctx, enclosingKey{}, slices.Concat(enclosingSessions(ctx), sessionIDs))
}

func enclosingSessions(ctx context.Context) []string {
	sessions, _ := ctx.Value(enclosingKey{}).([]string)
	return sessions
}

// observed calls acquire with an observer, unless there is nothing to observe.
func (l *lockable) observed(ctx context.Context, kind Kind, acquire func(context.Context) (*Hold, error)) (*Hold, error) {
	pool := poolCallOf(ctx)
	if l.queue.Space != driver.SpaceLock || pool != nil && pool.unobserved {
		return acquire(ctx)
	}
	var holds *Hold
	var sessions []string
	if l.client.store != nil && pool == nil { // a cycle through one member of a pool is not a deadlock
		holds, _ = ctx.Value(holdKey{}).(*Hold)
		sessions = enclosingSessions(ctx)
	}
	if holds == nil && len(sessions) == 0 && !l.client.reportsWaits() {
		return acquire(ctx)
	}
	w := &waitObserver{lock: l, kind: kind, since: time.Now(), holds: holds, sessions: sessions}
	waitCtx := context.WithValue(ctx, observerKey{}, w)
	if l.failOnDeadlock {
		waitCtx, w.abort = context.WithCancelCause(waitCtx)
		defer w.abort(nil)
	}
	w.timer = time.AfterFunc(observeDelay, func() { l.client.runInline(func() { w.run(ctx) }) })
	defer w.end()
	hold, err := acquire(waitCtx)
	if deadlock := (*DeadlockError)(nil); err != nil && ctx.Err() == nil && errors.As(context.Cause(waitCtx), &deadlock) {
		return nil, deadlock
	}
	return hold, err
}

func (c *Client) reportsWaits() bool { return c.opts.Trace != nil && c.opts.Trace.Blocked != nil }

// observerOf returns the observer of the current call to acquire l, or nil. The context of a hold also provides the
// observer of the call that acquired that hold.
func observerOf(ctx context.Context, l *lockable) *waitObserver {
	if w, _ := ctx.Value(observerKey{}).(*waitObserver); w != nil && w.lock == l {
		return w
	}
	return nil
}

// setEntry records the caller's entry in the lock's queue or among the parked waiters, or nil while it has none.
func (w *waitObserver) setEntry(qe *queueEntry) {
	if w == nil {
		return
	}
	id := ""
	if qe != nil {
		id = qe.snapshot().ID
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.entry = id
}

// setExclusive lets the observer publish the wait although the caller has no entry, as in a local queue.
func (w *waitObserver) setExclusive() {
	if w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.exclusive = true
	}
}

func (w *waitObserver) position() (entry string, exclusive bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.entry, w.exclusive
}

func (w *waitObserver) end() {
	w.timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
	if w.stop != nil {
		w.stop()
	}
}

// run observes the wait until it ends or the client is closed. It ignores errors, which the wait itself reports.
func (w *waitObserver) run(caller context.Context) {
	ctx, stop := context.WithCancel(w.lock.client.ctx)
	defer stop()
	w.mu.Lock()
	ended := w.ended
	w.stop = stop
	w.mu.Unlock()
	if ended {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	if w.lock.client.reportsWaits() {
		wg.Go(func() { w.report(ctx, caller) })
	}
	if w.holds != nil || len(w.sessions) > 0 {
		w.publish(ctx)
	}
}

// publish keeps the waitRecord current until ctx is done.
func (w *waitObserver) publish(ctx context.Context) {
	var stored *queueEntry
	var published waitRecord
	retract := func() {
		if stored != nil {
			stored.leave()
			stored = nil
		}
	}
	defer retract()
	for backoff := (retry.Backoff{Initial: observeDelay, Max: time.Minute}); ; {
		record, needed := w.record()
		if !needed || record.Entry != published.Entry || len(record.Holds) != len(published.Holds) || stored != nil && stored.lossError() != nil {
			retract()
		}
		delay := observeDelay
		if needed && stored == nil {
			published = record
			if stored, _ = w.lock.publishWait(ctx, record); stored == nil {
				delay = backoff.Next()
			}
		}
		if stored != nil && w.abort != nil {
			w.yieldIfVictim(ctx, stored.snapshot().ID)
		}
		if retry.Sleep(ctx, delay) != nil {
			return
		}
	}
}

// record returns the current waitRecord. needed is false if the wait cannot be part of a deadlock.
func (w *waitObserver) record() (record waitRecord, needed bool) {
	entry, exclusive := w.position()
	if entry == "" && !exclusive {
		return record, false
	}
	record = w.lock.newWaitRecord(w.kind, w.since)
	record.Sessions, record.Yields = w.sessions, w.abort != nil
	if !exclusive {
		record.Entry = entry
	}
	for h := w.holds; h != nil && len(record.Holds) < maxRecordedHolds; h = h.outer {
		if h.lock.queue.Space != driver.SpaceLock || h.ctx.Err() != nil {
			continue
		}
		// Without the pin, the entry could pass to a goroutine that does not depend on this wait.
		if own, err := h.Pin(); err == nil {
			record.Holds = append(record.Holds, holdRef{own.Queue.Name, own.ID, own.Session})
		}
	}
	return record, len(record.Holds)+len(record.Sessions) > 0
}

// yieldIfVictim ends the wait if it is the one that must give way in a deadlock.
func (w *waitObserver) yieldIfVictim(ctx context.Context, recordID string) {
	c := w.lock.client
	deadlocks, _ := readRecent(ctx, c, &c.shared.deadlocks, "", observeDelay/2, c.Deadlocks)
	for _, d := range deadlocks {
		if i := d.victim(); i >= 0 && d.Waits[i].Name == w.lock.name && d.Waits[i].record.id == recordID {
			w.abort(&DeadlockError{Name: w.lock.name, Deadlock: d.startingAt(i)})
		}
	}
}
