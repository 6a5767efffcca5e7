package recipes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// This file sends the notices that lock_inbox.go receives.

func validateNameAndReason(name, reason string) error {
	if err := validateName(name); err != nil {
		return err
	}
	if reason == "" {
		return &InvalidError{Field: "reason", Problem: "is empty"}
	}
	return nil
}

// findEntry returns the current state of an entry, or nil if it no longer exists.
func (c *Client) findEntry(ctx context.Context, name string, entry Entry) (*driver.Entry, error) {
	entries, i, err := c.locateEntry(ctx, name, entry)
	if i < 0 {
		return nil, err
	}
	return &entries[i], nil
}

// locateEntry returns the queue of an entry and its index, or -1. It also compares fencing tokens, because another
// program can reuse an ID but not a revision.
func (c *Client) locateEntry(ctx context.Context, name string, entry Entry) ([]driver.Entry, int, error) {
	scope := driver.Scope{Space: driver.SpaceLock, Name: name}
	if entry.frozen != nil {
		scope.Space = driver.SpaceWait
	}
	entries, err := c.list(ctx, scope)
	if err != nil {
		return nil, -1, err
	}
	return entries, slices.IndexFunc(entries, func(e driver.Entry) bool {
		return e.ID == entry.ID && (entry.frozen != nil || firstToken(e) == entry.Token)
	}), nil
}

// newNotice returns a notice from this client to the owner of the given entry.
func (c *Client) newNotice(kind, lock, entry, why string) notice {
	return notice{Kind: kind, Lock: lock, Entry: entry, Why: sanitize(why), Owner: c.opts.Owner, At: time.Now().UTC().Round(0)}
}

// auditOrWarn writes an audit entry. A failure is only a warning, because it must not prevent a break.
func (c *Client) auditOrWarn(ctx context.Context, act Act) {
	limited, cancel := context.WithTimeout(ctx, max(c.opts.BreakGrace, defaultBreakGrace))
	defer cancel()
	if err := c.NoteAct(limited, act); err != nil {
		c.warn(ctx, slog.LevelWarn, "cannot write an audit entry", err)
	}
}

func describeTarget(role Role, e Entry) string { return sanitize(string(role) + " " + e.who()) }

// sendNotice adds n to the inbox of the session that owns entry, and returns the inbox entry. It returns nil if
// entry belongs to another program or to a lease client, which would not read the notice.
// It also writes the audit entry, unless the notice was denied or refused.
func (c *Client) sendNotice(ctx context.Context, entry driver.Entry, n notice) (sent *queueEntry, err error) {
	if _, ours := decodeMeta(entry.Value); ours && entry.Session != "" && !entry.Plain {
		sent, err = c.enterInbox(ctx, entry.Session, n)
	}
	if !errors.Is(err, ErrDenied) && !errors.Is(err, driver.ErrRefused) {
		c.auditOrWarn(ctx, n.act())
	}
	return sent, err
}

// enterInbox adds n to the inbox of a session. The notice ends with this client's session.
func (c *Client) enterInbox(ctx context.Context, session string, n notice) (*queueEntry, error) {
	inbox := &lockable{client: c, name: n.Lock, lockConfig: &c.defaultConfig, queue: inboxOf(session)}
	return inbox.enter(ctx, n.encode())
}

func inboxOf(session string) driver.Queue {
	return driver.Queue{Space: driver.SpaceInbox, Name: session}
}

func (n notice) encode() []byte {
	value, err := json.Marshal(n)
	if err != nil { // strings and numbers always encode
		panic(err)
	}
	return value
}

// minNoticeLifetime is how long a delivered notice lasts at least. An owner that hasn't read it by then, but has kept renewing its
// session, keeps its entry.
const minNoticeLifetime = time.Hour

// deliver is like enterInbox, but the notice outlives this client and any outage that target can survive. withdraw removes it
// sooner.
func (c *Client) deliver(ctx context.Context, target driver.Entry, n notice) (withdraw func(), _ error) {
	holds := c.detachedHolds()
	switch {
	case c.bridge != nil: // the owner removes the notice
		s, err := c.session(ctx)
		if err != nil {
			return nil, err
		}
		defer s.done()
		return func() {}, mapError(s.queues.joiner.Deliver(ctx, target.Session, n.encode()))
	case holds.queues == nil: // nothing outlives a session in such a store
		sent, err := c.enterInbox(ctx, target.Session, n)
		return sent.leave, err
	}
	// On etcd, attaching the notice to the owner's lease would be simpler. But an owner that may not write to its inbox could then
	// no longer use that lease.
	lifetime := min(minNoticeLifetime+2*readEntry(target).BreakDelay(time.Now()), MaxDetachedDuration)
	sent, err := c.enterDetached(ctx, inboxOf(target.Session), n, lifetime)
	for attempt := 1; errors.Is(err, ErrLost); attempt++ { // the notice was lost, and not the target
		if attempt == enterAttempts {
			return nil, errdetail.Errorf(ErrUnavailable, "the session ended before the notice was stored")
		}
		sent, err = c.enterDetached(ctx, inboxOf(target.Session), n, lifetime)
	}
	return func() { // after a failure, the notice expires
		ctx, cancel := context.WithTimeout(ctx, c.opts.CloseTimeout)
		defer cancel()
		_ = holds.queues.Remove(ctx, sent)
		if holds.sharesSession() { // only a listing expires the notices of operators that did not wait
			_, _ = c.reader.List(ctx, driver.Scope{Space: driver.SpaceInbox, Prefix: true, Partial: true})
		}
	}, err
}

// enterDetached adds a notice to an inbox, and detaches it from its session for ttl.
func (c *Client) enterDetached(ctx context.Context, q driver.Queue, n notice, ttl time.Duration) (driver.Entry, error) {
	holds, config := c.detachedHolds(), c.defaultConfig
	config.mark = backendMark("")
	inbox := &lockable{client: c, name: n.Lock, lockConfig: &config, queue: q}
	if !holds.sharesSession() {
		var closeSlot func()
		inbox.sessions, closeSlot = c.newPrivateSlot()
		defer func() {
			if !c.spawn(closeSlot) { // the caller need not wait for the end of the session
				closeSlot()
			}
		}()
	}
	qe, err := inbox.enter(ctx, n.encode())
	if err != nil {
		return driver.Entry{}, err
	}
	defer qe.session.untrack(qe) // if the extension fails, the notice ends with the session
	holds.queues.Detach(qe.session.drv.ID())
	e := qe.snapshot()
	err = holds.retry(ctx, func(ctx context.Context) error {
		err := holds.queues.Extend(ctx, e, n.encode(), ttl, 1)
		if errors.Is(err, driver.ErrConflict) { // the reply to an earlier attempt was lost
			current, readErr := holds.reread(ctx, e)
			e, err = current, cmp.Or(readErr, err)
		}
		return err
	})
	return e, err
}
