package txstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// After a hint or a change, a tail polls again after busyPoll, and then at intervals that grow by pollGrowth. That finds
// the changes whose hints were throttled.
const (
	busyPoll   = 20 * time.Millisecond
	pollGrowth = 3
	// While polls follow each other closely, each adds spacingStep to the minimum time between them, up to busyPoll. After a
	// batch of floodSize changes it is floodPoll, because the polls then compete with the writers for the server.
	spacingStep = 2 * time.Millisecond
	floodSize   = 16
	floodPoll   = 50 * time.Millisecond
)

// A tail reads the changes in a scope as they are logged. It is not safe for concurrent use.
type tail struct {
	store  *Store
	scope  driver.Scope
	cursor string
	sub    *subscriber     // nil if no topic covers the scope
	hinted <-chan struct{} // nil if sub is

	interval time.Duration // until the next poll, unless a hint arrives
	spacing  time.Duration // the minimum time between polls
	polledAt time.Time
	expiries Expiries // as of the last poll
	// unreaped lists the expired sessions that this client may not remove. It is nil if the client may.
	unreaped []string
}

// newTail returns a tail that the caller must close. Its first poll is immediate, because it may have missed hints.
func (s *Store) newTail(scope driver.Scope, cursor string) *tail {
	t := &tail{store: s, scope: scope, cursor: cursor}
	if topic := topicOf(scope); topic != "" {
		var wake func()
		t.hinted, wake = signal()
		t.sub = &subscriber{topic: topic, changed: wake, missed: wake}
		s.hub.subscribe(t.sub)
	}
	return t
}

func (t *tail) close() {
	if t.sub != nil {
		t.store.hub.unsubscribe(t.sub)
	}
}

// next waits until a poll is due, and returns its result, which may have no changes.
func (t *tail) next(ctx context.Context) (batch Batch, err error) {
	hinted, err := t.wait(ctx)
	if err != nil {
		return batch, err
	}
	crowded := time.Since(t.polledAt) < busyPoll+max(busyPoll, t.spacing)
	t.polledAt = time.Now()
	if err = t.store.send(ctx, func(ctx context.Context) (err error) {
		batch, err = t.store.ops.Changes(ctx, t.scope, t.cursor)
		return err
	}); err != nil {
		return batch, err
	}
	t.cursor, t.expiries = batch.Cursor, batch.Expiries
	switch {
	case len(batch.Changes) >= floodSize:
		t.spacing = floodPoll
	case crowded:
		t.spacing = min(t.spacing+spacingStep, busyPoll)
	default:
		t.spacing = 0
	}
	t.interval = min(max(busyPoll, pollGrowth*t.interval), keepalive)
	if hinted || len(batch.Changes) > 0 {
		t.interval = max(busyPoll, t.spacing)
	}
	t.reap(ctx)
	return batch, nil
}

// wait blocks until a hint arrives or the polling interval has passed.
func (t *tail) wait(ctx context.Context) (hinted bool, err error) {
	interval := t.expiries.limit(t.interval)
	if t.sub == nil || !t.store.hub.isLive(t.sub.topic) {
		interval = min(interval, t.store.poll)
	}
	timer := time.NewTimer(interval)
	defer timer.Stop()
	select {
	case <-timer.C:
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	case <-t.store.tasks.Context().Done():
		return false, driver.ErrClosed
	case <-t.hinted:
	}
	if left := t.spacing - time.Since(t.polledAt); left > 0 {
		err = retry.Sleep(ctx, left)
	}
	select {
	case <-t.hinted: // this poll covers it
	default:
	}
	return true, err
}

// reap removes the expired sessions that the last poll reported. The next poll reports their entries.
func (t *tail) reap(ctx context.Context) {
	expired := t.expiries.Expired
	if !slices.ContainsFunc(expired, func(id string) bool { return !slices.Contains(t.unreaped, id) }) {
		t.expiries.Expired = nil
		return
	}
	if isPermanent(t.store.reap(ctx, expired)) {
		t.unreaped = expired
	}
}

func ignoreCursorExpired(err error) error {
	if errors.Is(err, ErrCursorExpired) {
		return nil
	}
	return err
}
