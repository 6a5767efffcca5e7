package recipes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// defaultAttachDuration applies to a hold of an older version, which did not store its duration.
	defaultAttachDuration = 15 * time.Minute
	// maxAttachInterval limits the time between renewals, which also detect the losses that a watch misses.
	maxAttachInterval = 30 * time.Second
)

// AttachDetached lets work run under a detached hold as under an ordinary one. Until Unlock, the client keeps
// renewing the detached hold for the duration d, and cancels the returned hold's context if it is released, broken
// or about to expire. If d is 0, it is the duration with which the hold was acquired, but at least 15 s.
//
// Unlock does not release the lock: it renews the detached hold one last time, and leaves it for the next step.
// Several processes can attach at once, and do not exclude each other. The returned hold supports neither Publish
// nor the drivers' guards, so pass its fencing token on instead.
//
// d takes the place of the TTL, so the work continues through an outage of at least half of d, and cannot notice
// a break during that time. AttachDetached retries and fails as [Client.RenewDetached] does.
func (c *Client) AttachDetached(ctx context.Context, key HoldKey, d time.Duration) (*Hold, error) {
	return c.detachedHolds().attach(ctx, key, d)
}

// AttachDetached is like [Client.AttachDetached]. It polls for a loss every LeaseOptions.Poll.
func (c *LeaseClient) AttachDetached(ctx context.Context, key HoldKey, d time.Duration) (*Hold, error) {
	return c.detachedHolds().attach(ctx, key, d)
}

// AttachDetached is like [LeaseClient.AttachDetached].
func (c *UnfencedClient) AttachDetached(ctx context.Context, key HoldKey, d time.Duration) (*UnfencedHold, error) {
	return unfenced(c.detachedHolds().attach(ctx, key, d))
}

func (s detachedHolds) attach(ctx context.Context, key HoldKey, d time.Duration) (*Hold, error) {
	if err := cmp.Or(s.checkKey(key), checkDetachedDuration(cmp.Or(d, defaultAttachDuration))); err != nil {
		return nil, err
	}
	l, err := s.client.newLockable(key.name, nil)
	if err != nil {
		return nil, err
	}
	return l.traced(ctx, KindMutex, func(ctx context.Context) (*Hold, error) {
		a := &attachment{holds: s, key: key, ttl: d}
		start, err := a.open(ctx)
		if err != nil {
			return nil, err
		}
		session := newSession(s.client, a, start)
		session.renewalInterval, session.inbox.notices = min(session.renewalInterval, maxAttachInterval), map[string]notice{}
		qe := &queueEntry{lock: &l, session: session, stored: a.entry}
		a.own = qe
		_ = session.track(qe) // a new session has room
		if !s.client.spawn(func() { a.monitor(session) }) {
			return nil, ErrClosed
		}
		hold, err := qe.grant(ctx)
		if err != nil {
			a.holdReleased(session)
		}
		return hold, err
	})
}

// An attachment adapts a detached hold to sessionDriver, so that it gets the renewals and the deadline of a session.
type attachment struct {
	holds detachedHolds
	key   HoldKey
	ttl   time.Duration
	entry driver.Entry

	own          *queueEntry // stands for entry in the session
	announcement *queueEntry // nil if there is none
}

// open reads the hold and renews it. It returns the time from which the renewal counts.
func (a *attachment) open(ctx context.Context) (start time.Time, err error) {
	if _, err := a.holds.change(ctx, a.key, func(_ context.Context, e driver.Entry) error {
		a.entry, a.entry.Handle, a.entry.Token = e, nil, a.key.token
		return nil
	}); err != nil {
		return start, fmt.Errorf("lock %q: %w", a.key.name, err)
	}
	if meta, _ := decodeMeta(a.entry.Value); a.ttl == 0 {
		stored := cmp.Or(time.Duration(meta.Duration)*time.Millisecond, defaultAttachDuration)
		a.ttl = min(max(stored, defaultLeaseTTL), MaxDetachedDuration)
	}
	a.announce(ctx)
	_, err = a.holds.extend(ctx, a.key, a.ttl, func(*entryMeta) { start = time.Now() })
	if err != nil {
		a.retract()
	}
	return start, err
}

// announce adds a notice to the hold's inbox, so that a break or a release gives the work time to stop. The notice targets no
// entry, which makes its readers ignore it, and it ends with this client's own session.
func (a *attachment) announce(ctx context.Context) {
	if !a.key.queued || a.entry.ID == "" {
		return
	}
	c, err := a.holds.client, error(nil)
	if a.announcement, err = c.enterInbox(ctx, a.entry.Session, c.newNotice(noticeAttached, a.key.name, "", "")); err != nil && ctx.Err() == nil {
		c.Warn(ctx, fmt.Errorf("a break or a release will not wait for this work to stop: %w", err))
	}
}

func (a *attachment) retract() {
	if a.announcement != nil {
		a.announcement.leave()
	}
}

// hasAttachments reports whether work may be running under a detached hold.
func (c *Client) hasAttachments(ctx context.Context, hold driver.Entry) bool {
	attached, err := c.isAttached(ctx, hold)
	return attached || err != nil
}

// isAttached reports whether work has announced that it runs under a detached hold.
func (c *Client) isAttached(ctx context.Context, hold driver.Entry) (bool, error) {
	inbox, err := c.list(ctx, driver.Scope{Space: driver.SpaceInbox, Name: hold.Session})
	if errors.Is(err, ErrDenied) { // a release needs no access to the inbox
		return false, nil
	}
	return slices.ContainsFunc(inbox, func(e driver.Entry) bool {
		var n notice
		return json.Unmarshal(e.Value, &n) == nil && n.Kind == noticeAttached && n.Lock == hold.Queue.Name
	}), err
}

// monitor runs the session until it ends. It ends the session when the hold's entry disappears or the client is closed.
func (a *attachment) monitor(s *session) {
	c := a.holds.client
	defer context.AfterFunc(c.ctx, func() { s.terminate(&LostError{Reason: LostClosed}) })()
	if s.startKeepalive(); a.key.queued {
		s.watchInbox()
	}
	missing := make(chan struct{}, 1) // a store can hold a mutex while it calls the sink, which must not wait for a request
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { a.confirmLosses(s, missing) })
	listed := false
	err := c.reader.Watch(s.ctx, driver.Scope{Space: driver.SpaceLock, Name: a.key.name}, func(ev driver.Event) {
		own := ev.Entry.ID == a.key.id
		switch {
		case ev.Type == driver.Reset, ev.Type == driver.Put && own:
			listed = own
		case ev.Type == driver.Delete && own, ev.Type == driver.Synced && !listed:
			select {
			case missing <- struct{}{}:
			default:
			}
		}
	})
	if s.ctx.Err() == nil && c.ctx.Err() == nil {
		c.Warn(s.ctx, fmt.Errorf("lock %q: cannot watch the hold, so only a renewal will detect its loss: %w", a.key.name, mapError(err)))
	}
}

// confirmLosses renews the hold whenever the watch reports it missing, until the session ends. A watch can be stale, and on
// Redlock it can miss a hold.
func (a *attachment) confirmLosses(s *session, missing <-chan struct{}) {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-missing:
			if err := a.Renew(s.ctx); errors.Is(err, driver.ErrGone) {
				s.terminate(&LostError{Reason: LostUnknown})
			}
		}
	}
}

func (a *attachment) ID() string                  { return a.entry.Session }
func (a *attachment) TTL() time.Duration          { return a.ttl }
func (a *attachment) Done() <-chan struct{}       { return nil }
func (a *attachment) Prompt() bool                { return false }
func (a *attachment) Close(context.Context) error { return nil }
func (a *attachment) sessionEnded(*session)       { a.retract() }
func (a *attachment) holdReleased(s *session)     { s.terminate(&LostError{Reason: LostClosed}) }

func (a *attachment) Renew(ctx context.Context) error {
	_, err := a.holds.renew(ctx, a.key, a.ttl)
	if errors.Is(err, ErrLost) {
		return driver.ErrGone
	}
	return err
}

// Leave keeps the entry, and its renewal proves that the lock was held until the work ended. After a break, the last
// attachment removes the entry instead.
func (a *attachment) Leave(ctx context.Context, _ driver.Entry) error {
	if a.retract(); a.announcement != nil {
		awaitRemovals(ctx, a.announcement.session.pendingRemovals(a.announcement.lock.queue))
	}
	if lost := (*LostError)(nil); !errors.As(a.own.lossError(), &lost) || lost.Reason != LostBroken {
		return a.Renew(ctx)
	}
	if a.holds.client.hasAttachments(ctx, a.entry) {
		return nil
	}
	_, err := a.holds.remove(ctx, a.key)
	return err
}

func (a *attachment) Update(context.Context, driver.Entry, []byte) (driver.Entry, error) {
	return a.entry, &InvalidError{Field: "hold", Problem: "is attached to a detached hold, which cannot publish a value"}
}
