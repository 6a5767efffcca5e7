package recipes

import (
	"context"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// The interval between a waiter's reads grows with its wait, and with the queue, because every waiter reads all of it.
const (
	minReportInterval      = 2 * time.Second
	maxReportInterval      = 15 * time.Second
	reportIntervalPerEntry = 100 * time.Millisecond
)

// A WaitInfo describes what blocks a waiter, for [Trace].Blocked. Other processes wrote its contents; treat
// them as untrusted, and do not modify them.
type WaitInfo struct {
	Engine string
	Kind   Kind
	Name   string
	Owner  Owner         // the waiter
	Waited time.Duration // the time spent waiting so far

	// Position is the waiter's place among the waiters, starting at 1. It is 0 if the caller is not in the wait
	// queue: on a lease store, while it waits for a freeze to end, or behind goroutines that share its Mutex.
	Position int
	// Lock is the state of the lock, including its holders.
	Lock Object
	// Freeze is the freeze that blocks the waiter, or nil.
	Freeze *Freeze
	// Deadlock is a deadlock that keeps the lock from being released, or nil.
	Deadlock *Deadlock
	// Estimate is the expected remaining wait, or 0 if it is unknown. See [Client.NoteHoldTime].
	Estimate time.Duration
}

// sameCause reports whether the waiter is blocked in the same way, disregarding the passage of time.
func (w WaitInfo) sameCause(other WaitInfo) bool {
	sameID := func(a, b Entry) bool { return a.ID == b.ID }
	return w.Position == other.Position && slices.EqualFunc(w.Lock.Holders(), other.Lock.Holders(), sameID) &&
		(w.Deadlock == nil) == (other.Deadlock == nil) &&
		(w.Freeze == nil) == (other.Freeze == nil) && (w.Freeze == nil || w.Freeze.Equal(*other.Freeze))
}

// report calls Trace.Blocked whenever the cause of the wait changes, until ctx is done.
func (w *waitObserver) report(ctx, caller context.Context) {
	var last WaitInfo
	for delay := firstReportDelay - observeDelay; retry.Sleep(ctx, delay) == nil; {
		info, err := w.describe(valuesContext{ctx, caller})
		delay = min(max(info.Waited/4, minReportInterval), maxReportInterval) + time.Duration(len(info.Lock.Entries))*reportIntervalPerEntry
		if blocked := info.Lock.Holding > 0 && !w.isHolder(info.Lock) || info.Freeze != nil; err != nil || !blocked || info.sameCause(last) {
			continue
		}
		last = info
		w.mu.Lock() // so that the call cannot return, and report Granted, in between
		if !w.ended {
			w.lock.client.opts.Trace.Blocked(caller, info)
		}
		w.mu.Unlock()
	}
}

func (w *waitObserver) isHolder(lock Object) bool {
	entry, _ := w.position()
	return slices.ContainsFunc(lock.Holders(), func(e Entry) bool { return e.ID == entry })
}

// describe reads what blocks the waiter. Only a failure to read the lock itself is an error.
func (w *waitObserver) describe(ctx context.Context) (info WaitInfo, err error) {
	l, c := w.lock, w.lock.client
	info = WaitInfo{Engine: c.Engine(), Kind: w.kind, Name: l.name, Owner: l.owner, Waited: time.Since(w.since)}
	info.Lock, err = readRecent(ctx, c, &c.shared.locks, l.name, minReportInterval/2, func(ctx context.Context) (Object, error) { return c.Inspect(ctx, l.name) })
	if err != nil || c.store == nil {
		return info, err
	}
	entry, _ := w.position()
	info.Position = 1 + slices.IndexFunc(info.Lock.Waiters(), func(e Entry) bool { return e.ID == entry })
	if l.freezable() && l.override == "" {
		info.Freeze, _, _ = l.findFreeze(ctx)
	}
	if graph, err := readRecent(ctx, c, &c.shared.graphs, "", minReportInterval/2, c.readWaitGraph); err == nil {
		info.Deadlock = graph.deadlockBlocking(info.Lock)
	}
	if info.Position > 0 && info.Freeze == nil && info.Deadlock == nil {
		samples, _ := readRecent(ctx, c, &c.shared.holdTimes, l.name, maxReportInterval, func(ctx context.Context) ([]time.Duration, error) {
			return c.holdTimes(ctx, l.name)
		})
		info.Estimate = estimateWait(info.Lock, info.Position-1, samples, time.Now())
	}
	return info, nil
}

// A valuesContext combines the cancellation of one context with the values of another.
type valuesContext struct {
	context.Context
	values context.Context
}

func (c valuesContext) Value(key any) any { return c.values.Value(key) }
