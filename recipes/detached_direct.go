package recipes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A detachableMutex is the Locker for a request with one name. It saves requests if the lock has just been seen to be free.
type detachableMutex struct {
	*Mutex
	request *detachedRequest
}

func (m detachableMutex) Lock(ctx context.Context) (*Hold, error) { return m.acquire(ctx, m.lock) }
func (m detachableMutex) TryLock(ctx context.Context) (*Hold, error) {
	return m.acquire(ctx, m.tryLock)
}

func (m detachableMutex) acquire(ctx context.Context, queueUp func(context.Context, contender) (*Hold, error)) (*Hold, error) {
	return m.traced(ctx, KindMutex, func(ctx context.Context) (*Hold, error) {
		switch {
		case !m.request.seenFree:
		case !m.request.mayCreate(m.client):
			return queueUp(ctx, freeLock{&m.mutexMode})
		default:
			if hold, err := m.create(ctx); !errors.Is(err, driver.ErrOccupied) {
				return hold, err
			}
		}
		return queueUp(ctx, &m.mutexMode)
	})
}

// A freeLock is a contender that does not check again whether the lock is free.
type freeLock struct{ *lockMode }

func (freeLock) checkFree(context.Context, *lockable) error { return nil }

// mayCreate reports whether the store can create the hold directly. The admission of a build or an override writes to the
// store, which only the first entry of the queue may do.
func (r *detachedRequest) mayCreate(c *Client) bool {
	return c.store != nil && c.store.creator != nil && len(r.names) == 1 && r.Build == 0 && r.OverrideFreeze == ""
}

// create acquires a free lock without a session or a wait. It returns driver.ErrOccupied if the caller has to queue up.
//
// The entry is a detached hold as soon as it exists, so admission comes first. The store then checks that the freezes on which
// that was based have not changed.
func (m detachableMutex) create(ctx context.Context) (*Hold, error) {
	c, r := m.client, m.request
	ctx, cancel := context.WithTimeout(ctx, c.opts.ConnectTimeout)
	defer cancel()
	created := &createdHold{ttl: r.duration}
	qe := &queueEntry{lock: &m.lockable, session: newSession(c, created, time.Now())}
	if _, err := qe.admit(ctx); err != nil {
		return nil, err
	}
	freezes := c.freezes.latest.Load()
	if freezes.table.find(m.freezeKey()) != nil {
		return nil, driver.ErrOccupied
	}
	created.sent = time.Now()
	meta, _ := decodeMeta(m.mutexMode.meta.encode(created.sent))
	meta.setExpiry(created.sent, r.duration)
	meta.Duration, created.expires = r.duration.Milliseconds(), meta.Expires
	value, err := meta.encode()
	if err != nil {
		return nil, err
	}
	qe.stored, err = c.store.creator.CreateEntry(ctx, detach.Creation{
		Queue: m.queue, Mark: m.mark, Value: value, TTL: withDrift(r.duration), Guard: freezes.guard(),
	})
	switch {
	case errors.Is(err, driver.ErrOccupied):
		return nil, err
	case err != nil:
		r.unconfirmed = qe.stored
		return nil, fmt.Errorf("%s: %w", m.describe(), c.mapError(withContextError(ctx, err)))
	}
	qe.session.extendDeadline(renewal{start: time.Now(), ttl: r.duration}) // the caller learns the real expiry
	_ = qe.session.track(qe)                                               // a new session has room
	return qe.grant(ctx)
}

// A createdHold is the sessionDriver of a hold from create. That hold exists only for the Trace, and ends at once.
type createdHold struct {
	ttl           time.Duration
	sent, expires time.Time
}

func (*createdHold) ID() string                                { return "" }
func (h *createdHold) TTL() time.Duration                      { return h.ttl }
func (*createdHold) Done() <-chan struct{}                     { return nil }
func (*createdHold) Prompt() bool                              { return true }
func (*createdHold) Renew(context.Context) error               { return nil }
func (*createdHold) Leave(context.Context, driver.Entry) error { return nil }
func (*createdHold) Close(context.Context) error               { return nil }
func (*createdHold) holdReleased(*session)                     {}
func (*createdHold) sessionEnded(*session)                     {}

func (*createdHold) Update(_ context.Context, own driver.Entry, _ []byte) (driver.Entry, error) {
	return own, errors.ErrUnsupported
}
