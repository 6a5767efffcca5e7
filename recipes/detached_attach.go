package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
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
// The work has the guarantee of an ordinary hold: its context is also canceled if the client cannot renew its session
// within the TTL, and the detached hold outlasts such an outage. A release waits for Unlock, but only for about
// one TTL.
//
// Unlock does not release the lock: it renews the detached hold one last time, and leaves it for the next step.
// Several processes can attach at once, and do not exclude each other. The returned hold supports neither Publish
// nor the drivers' guards, so pass its fencing token on instead.
//
// AttachDetached retries and fails as [Client.RenewDetached] does.
func (c *Client) AttachDetached(ctx context.Context, key HoldKey, d time.Duration) (*Hold, error) {
	return c.detachedHolds().attach(ctx, key, d)
}

// AttachDetached is like [Client.AttachDetached]. It polls for a loss every LeaseOptions.Poll, and needs that long to
// notice a release that has raced with this call.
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
		a := &attachment{holds: s, key: key, duration: d}
		start, err := a.open(ctx)
		if err != nil {
			return nil, err
		}
		session := newSession(s.client, a, start)
		session.renewalInterval, session.inbox.notices = min(session.renewalInterval, maxAttachInterval), map[string]notice{}
		session.parent = a.announcement.session()
		a.own = &queueEntry{lock: &l, session: session, stored: a.entry}
		_ = session.track(a.own) // a new session has room
		hold, err := a.own.grant(ctx)
		if err == nil && !s.client.spawn(func() { a.monitor(session) }) {
			err = ErrClosed
		}
		if err != nil {
			a.holdReleased(session)
			return nil, err
		}
		return hold, nil
	})
}

// An attachment adapts a detached hold to sessionDriver, so that it gets the renewals and the deadline of a session.
type attachment struct {
	holds        detachedHolds
	key          HoldKey
	duration     time.Duration // of each renewal
	entry        driver.Entry
	own          *queueEntry // stands for entry in the session
	announcement announcement
}

// open announces the work and renews the hold. It returns the time from which the renewal counts.
func (a *attachment) open(ctx context.Context) (start time.Time, err error) {
	switch found, err := a.holds.change(ctx, a.key, func(_ context.Context, e driver.Entry) error {
		a.entry, a.entry.Handle, a.entry.Token = e, nil, a.key.token
		return nil
	}); {
	case err != nil:
		return start, fmt.Errorf("lock %q: %w", a.key.name, err)
	case !found:
		return start, &LostError{Name: a.key.name, Reason: LostUnknown}
	}
	if meta, _ := decodeMeta(a.entry.Value); a.duration == 0 {
		stored := cmp.Or(time.Duration(meta.Duration)*time.Millisecond, defaultAttachDuration)
		a.duration = min(max(stored, defaultLeaseTTL), MaxDetachedDuration)
	}
	for {
		a.announcement, err = a.announce(ctx)
		if err != nil {
			return start, fmt.Errorf("attach to the hold of lock %q: %w", a.key.name, err)
		}
		x := a.newExtension()
		if _, err = a.holds.extend(ctx, x); err != nil {
			if x.seal != nil { // an earlier attempt may have stored the announcement, which would delay the release until it lapses
				_ = a.announcement.retract(ctx)
			}
			a.announcement.abandon()
			return start, err
		}
		s := a.announcement.session()
		if s != nil {
			s.checkDeadline(time.Now())
		}
		if s == nil || !s.ended() { // otherwise, the renewal has taken longer than the announcement lasted
			return x.sent, nil
		}
	}
}

func (a *attachment) newExtension() *extension {
	return &extension{key: a.key, duration: a.duration, edit: a.announcement.edit}
}

// monitor runs the session until it ends. It ends the session when the hold or the announcement does, or the client is closed.
func (a *attachment) monitor(s *session) {
	c := a.holds.client
	defer context.AfterFunc(c.ctx, func() { s.terminate(&LostError{Reason: LostClosed}) })()
	if s.parent != nil {
		defer context.AfterFunc(s.parent.ctx, func() { s.terminate(s.parent.loss()) })()
	}
	s.startKeepalive()
	if a.key.queued { // older versions send a notice without sealing the hold
		c.startInboxWatch(s.ctx, driver.Scope{Space: driver.SpaceInbox, Name: a.entry.Session, Lazy: true}, s.handleInboxEvent)
	}
	missing := make(chan struct{}, 1) // a store can hold a mutex while it calls the sink, which must not wait for a request
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { a.confirmLosses(s, missing) })
	listed := false
	err := c.reader.Watch(s.ctx, driver.Scope{Space: driver.SpaceLock, Name: a.key.name}, func(ev driver.Event) {
		own := ev.Entry.ID == a.key.id
		switch {
		case ev.Type == driver.Reset:
			listed = false
		case ev.Type == driver.Put && own:
			meta, _ := decodeMeta(ev.Entry.Value)
			listed = true
			if meta.Seal != nil {
				s.applyNotice(meta.Seal.notice(a.key))
			}
		case ev.Type == driver.Delete && own, ev.Type == driver.Synced && !listed:
			select {
			case missing <- struct{}{}:
			default:
			}
		}
	})
	if s.ctx.Err() == nil && c.ctx.Err() == nil {
		c.warn(s.ctx, slog.LevelWarn, "cannot watch a detached hold",
			fmt.Errorf("lock %q: cannot watch the hold, so only a renewal will detect its loss: %w", a.key.name, mapError(err)))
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

func (a *attachment) ID() string                  { return readEntry(a.entry).OwnerID() }
func (a *attachment) TTL() time.Duration          { return a.announcement.limit(a.duration) }
func (a *attachment) Done() <-chan struct{}       { return nil }
func (a *attachment) Prompt() bool                { return false }
func (a *attachment) Close(context.Context) error { return nil }

func (a *attachment) holdReleased(s *session) {
	s.terminate(&LostError{Reason: LostClosed})
	a.announcement.abandon()
}

// sessionEnded keeps the announcement for as long as the work may take to stop, unless Unlock is called first.
func (a *attachment) sessionEnded(s *session) {
	c := a.holds.client
	c.spawn(func() { // otherwise, the announcement ends with the client's session
		retry.Sleep(c.ctx, time.Until(s.loss().stopBy))
		a.announcement.abandon()
	})
}

// errSealed is the result of a renewal that has found a seal. The session continues, so that the work has time to stop.
var errSealed = errors.New("the hold is being released")

func (a *attachment) Renew(ctx context.Context) error {
	x := a.newExtension()
	switch _, err := a.holds.extend(inflight.WithRenewal(ctx), x); {
	case x.seal != nil:
		a.own.session.applyNotice(x.seal.notice(a.key))
		return errSealed
	case errors.Is(err, ErrLost):
		return driver.ErrGone
	default:
		return err
	}
}

// Leave keeps the entry, and its renewal proves that the lock was held until the work ended. During a release, the last
// attachment removes the entry instead, in case the process that began the release has died.
func (a *attachment) Leave(ctx context.Context, _ driver.Entry) error {
	if lost := (*LostError)(nil); !errors.As(a.own.lossError(), &lost) || lost.Reason != LostBroken {
		x := &extension{key: a.key, duration: a.duration}
		switch _, err := a.holds.extend(ctx, x); {
		case x.seal != nil:
		case errors.Is(err, ErrLost):
			return driver.ErrGone
		case err != nil:
			return err
		default:
			return a.announcement.retract(ctx)
		}
	}
	if err := a.announcement.retract(ctx); err != nil {
		return err
	}
	stored := a.holds.stored(a.key)
	_, err := a.holds.change(ctx, a.key, func(ctx context.Context, e driver.Entry) error {
		if meta, _ := decodeMeta(e.Value); meta.Seal == nil || meta.Seal.Waits {
			return nil
		}
		if work, err := stored.work(ctx, e); len(work) > 0 || err != nil {
			return err
		}
		return stored.remove(ctx, e)
	})
	return err
}

func (a *attachment) Update(context.Context, driver.Entry, []byte) (driver.Entry, error) {
	return a.entry, &InvalidError{Field: "hold", Problem: "is attached to a detached hold, which cannot publish a value"}
}
