package record

import (
	"context"
	"database/sql"
	"maps"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A deadlockLog holds the deadlocks that continue, and those whose end has not been written yet. The zero value is ready
// to use, and safe for concurrent use.
type deadlockLog struct {
	mu      sync.Mutex
	all     map[key]Deadlock
	changed bool // since the last take, other than by an EventReached
	live    bool // the feed has reached the present
}

// handle applies an event that arrived at now.
func (l *deadlockLog) handle(e *recipes.Event, now time.Time) {
	if e.Type == recipes.EventHold { // by far the most frequent
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch e.Type {
	case recipes.EventDeadlock:
		l.add(e.Deadlock, now)
	case recipes.EventBegun:
		l.live = false
	case recipes.EventSynced:
		l.live, l.changed = true, true
		l.confirm(now)
	case recipes.EventReached:
		if l.live {
			l.confirm(e.Position.At)
		}
	default:
	}
}

func (l *deadlockLog) add(r recipes.DeadlockRecord, now time.Time) {
	k := key{micros(r.Since()), hash(r.ID)}
	d, known := l.all[k]
	if !known && len(l.all) >= maxDeadlocks { // the table is not writable
		return
	}
	seen := r.Since()
	switch {
	case r.Ended.IsZero() && l.live:
		seen = now
	case r.Ended.IsZero():
	case r.Ended.Exact():
		seen = r.Ended.At
	default:
		seen = r.Ended.After
	}
	d.Deadlock, d.Ended = r.Deadlock, r.Ended.At
	if seen.After(d.Seen) {
		d.Seen = seen
	}
	if l.all == nil {
		l.all = map[key]Deadlock{}
	}
	l.all[k], l.changed = d, true
}

// confirm notes that the deadlocks that have not ended still existed at the given time.
func (l *deadlockLog) confirm(at time.Time) {
	for k, d := range l.all {
		if d.Ended.IsZero() && at.After(d.Seen) {
			d.Seen = at
			l.all[k] = d
		}
	}
}

// take returns all deadlocks if one has started or ended, or if force is set.
func (l *deadlockLog) take(force bool) map[key]Deadlock {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.changed && !force {
		return nil
	}
	l.changed = false
	return maps.Clone(l.all)
}

// forget removes the deadlocks whose end has been written.
func (l *deadlockLog) forget(written map[key]Deadlock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.all, func(k key, _ Deadlock) bool { return !written[k].Ended.IsZero() })
}

// saveDeadlocks writes a start or an end at once. It advances Deadlock.Seen, and retries a failed write, after
// checkpointInterval or if final is set.
func (f *recorder) saveDeadlocks(ctx context.Context, final bool) {
	all := f.deadlocks.take(final || time.Since(f.lastDeadlocks) >= checkpointInterval)
	if len(all) == 0 {
		return
	}
	f.mu.Lock()
	service := f.serviceID()
	f.mu.Unlock()
	f.lastDeadlocks = time.Now()
	r := f.record
	ok := r.updateOptional(ctx, deadlocksTable, &r.deadlocksErr, func(ctx context.Context, tx *sql.Tx) error {
		backend, _, err := r.backendID(ctx, tx, f.backend, service)
		if err != nil {
			return err
		}
		var rows [][]any
		for _, k := range sortedKeys(all) {
			d := all[k]
			waits, err := encodeWaits(d.Deadlock)
			if err != nil {
				return err
			}
			var ended any
			if !d.Ended.IsZero() {
				ended = micros(d.Ended)
			}
			rows = append(rows, []any{k.time, k.id, backend, micros(d.Seen), ended, waits})
		}
		return r.dialect.insert(ctx, tx, upsertDeadlocks, rows, nil)
	})
	if ok {
		f.deadlocks.forget(all)
	}
}
