package recipes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An announcement makes a release wait for the work of an attachment; see detached_end.go. The work must stop before
// others can conclude that the announcement has ended. It is safe for concurrent use.
type announcement interface {
	// session returns the session with which the announcement ends, or nil.
	session() *session
	// limit returns how long the work may continue after a renewal of the hold for the given duration.
	limit(time.Duration) time.Duration
	// edit changes the hold's metadata in each renewal.
	edit(*entryMeta)
	// retract ends the announcement, and waits for the store until ctx is done.
	retract(ctx context.Context) error
	// abandon makes the announcement end without waiting for it.
	abandon()
}

func (a *attachment) announce(ctx context.Context) (announcement, error) {
	if !a.key.queued {
		return &leaseAnnouncement{holds: a.holds, key: a.key, id: rand.Text(), ttl: min(a.duration, a.holds.leaseTTL)}, nil
	}
	c := a.holds.client
	var cause retryCause
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		qe, err := c.sendAnnouncement(ctx, a.entry)
		switch err = cause.explain(ctx, err); {
		case errors.Is(err, ErrDenied):
			return nil, fmt.Errorf("a release would not wait for this work; allow this client to write %s/ under its root: %w", driver.SpaceInbox, err)
		case ctx.Err() != nil && errors.Is(err, ErrLost): // the session was lost, and not the hold
			return nil, mapError(ctx.Err())
		case !Retryable(err) || errors.Is(err, driver.ErrRefused) || ctx.Err() != nil:
			return inboxAnnouncement{qe}, withContextError(ctx, err)
		}
	}
}

// sendAnnouncement adds a notice to the inbox of a hold. The notice targets no entry, which makes its readers ignore it.
func (c *Client) sendAnnouncement(ctx context.Context, hold driver.Entry) (*queueEntry, error) {
	s, err := c.session(ctx)
	if err != nil {
		return nil, err
	}
	defer s.done()
	ttl := s.ttl()
	if s.variable != nil {
		_, longest := c.store.adaptive.TTLRange()
		ttl = max(ttl, longest)
	}
	n := c.newNotice(noticeAttached, hold.Queue.Name, "", "")
	n.TTL = ttl.Milliseconds()
	return c.enterInbox(ctx, hold.Session, n)
}

// An inboxAnnouncement is a notice that ends with the client's own session.
type inboxAnnouncement struct{ entry *queueEntry }

func (a inboxAnnouncement) limit(d time.Duration) time.Duration { return d }
func (a inboxAnnouncement) edit(*entryMeta)                     {}

func (a inboxAnnouncement) session() *session { return a.entry.session }
func (a inboxAnnouncement) abandon()          { a.entry.leave() }

func (a inboxAnnouncement) retract(ctx context.Context) error {
	a.abandon()
	awaitRemovals(ctx, a.entry.session.pendingRemovals(a.entry.lock.queue))
	return nil
}

// A leaseAnnouncement is an element of entryMeta.Work. No renewal succeeds after a seal, so the work ends within ttl of that.
type leaseAnnouncement struct {
	holds     detachedHolds
	key       HoldKey
	id        string
	ttl       time.Duration
	retracted atomic.Bool
}

// maxLeaseAnnouncements limits the size of a lease's value, in which crashed processes leave their announcements. Further ones
// share an element that is never removed.
const maxLeaseAnnouncements = 256

func (a *leaseAnnouncement) session() *session                 { return nil }
func (a *leaseAnnouncement) limit(time.Duration) time.Duration { return a.ttl }
func (a *leaseAnnouncement) abandon()                          {}

func (a *leaseAnnouncement) edit(meta *entryMeta) {
	if a.retracted.Load() {
		return
	}
	if meta.Work == nil {
		meta.Work = map[string]int64{}
	}
	id := a.id
	if _, listed := meta.Work[id]; !listed && len(meta.Work) >= maxLeaseAnnouncements {
		id = "others"
	}
	meta.Work[id] = max(meta.Work[id], a.ttl.Milliseconds())
}

func (a *leaseAnnouncement) retract(ctx context.Context) error {
	a.retracted.Store(true)
	_, err := a.holds.change(ctx, a.key, func(ctx context.Context, e driver.Entry) error {
		meta, _ := decodeMeta(e.Value)
		if _, listed := meta.Work[a.id]; !listed {
			return nil
		}
		delete(meta.Work, a.id)
		return a.holds.stored(a.key).write(ctx, e, meta, MinDetachedDuration)
	})
	return err
}
