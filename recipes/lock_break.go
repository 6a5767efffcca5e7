package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Break force-releases the named lock, or evicts a waiter from its wait queue. It removes exactly the given
// entry, as returned by [Client.Inspect], [Client.Objects] or [Client.Watch], and never a later one.
//
// The reason must not be empty. It is escaped and truncated as described for [Owner], and is delivered to the
// entry's owner in a [*LostError] whose Reason is [LostBroken]. That error is the cause of a holder's
// context, or the result of a waiter's Lock.
//
// Break notifies the owner first. The owner cancels its context, gives its work half of
// ClientOptions.BreakGrace to stop (at most one eighth of its session's TTL), and removes the entry itself.
// If the entry still exists after BreakGrace, or 5 s later on PostgreSQL and MySQL, Break removes it.
//
// A detached hold is removed only once the work under it has stopped; see [Client.ReleaseDetached].
//
// A holder that is paused or disconnected misses the notification. It finds out after its next renewal, without the
// reason, or loses its session. Only a resource that checks the fencing token can reject its work until then. A waiter
// that misses the notification gets its error when its predecessor leaves the wait queue.
//
// If the backend is out of space and refuses the notification, Break removes the entry immediately, even if work runs under
// a detached hold, and reports [ErrNotNotified] to [Trace].Warned. The holder finds out by its next renewal, or at once on
// etcd and ZooKeeper if it has held the lock for a few seconds.
//
// Break returns nil once the backend has confirmed that the entry is gone. If the entry no longer exists when
// Break starts, it changes nothing and returns [ErrConflict]. After [ErrUnavailable] or the context's error,
// the entry may or may not have been removed. Other errors are [ErrInvalid], [ErrDenied] and [ErrClosed].
//
// Break writes an audit entry, and reports to [Trace].Warned if it cannot. It costs three reads and three or four commits.
func (c *Client) Break(ctx context.Context, name string, entry Entry, reason string) error {
	if err := validateNameAndReason(name, reason); err != nil {
		return err
	}
	if entry.ID == "" {
		return &InvalidError{Field: "entry", Problem: "has no ID"}
	}
	if _, err := c.breakEntry(ctx, name, entry, reason); err != nil {
		return fmt.Errorf("break lock %q: %w", name, err)
	}
	return nil
}

// breakEntry implements Break. forced is false if the entry's owner has removed it in time.
func (c *Client) breakEntry(ctx context.Context, name string, entry Entry, reason string) (forced bool, _ error) {
	target, n, err := c.prepareBreak(ctx, name, entry, reason)
	if err != nil {
		return false, err
	}
	sent, err := c.sendNotice(ctx, *target, n)
	if errors.Is(err, driver.ErrRefused) {
		return true, c.breakWithoutNotice(ctx, *target, n, err)
	}
	if err != nil {
		return false, err
	}
	if sent != nil && hasNoSession(*target) { // no owner reads the notice, and beforeBreak waits for any work
		defer sent.leave()
	} else if sent != nil {
		grace, cancel := context.WithTimeout(ctx, c.opts.BreakGrace+sent.session.noticeDelay())
		defer cancel()
		if c.awaitGone(grace, sent.session, name, entry) == nil {
			sent.leave()
			return false, nil
		}
		defer c.spawn(func() { // keep the notice for a while, so that a slow owner still receives it
			retry.Sleep(c.ctx, noticeLinger)
			sent.leave()
		})
		// The owner's watch sees only the inbox's current state, so a paused owner would miss a notice that ends with this client.
		if s := sent.session; s.queues.joiner != nil && target.Session != s.drv.ID() {
			if err := s.queues.joiner.Deliver(ctx, target.Session, sent.snapshot().Value); err != nil {
				return false, mapError(err)
			}
		}
	}
	*target, err = c.detachedHolds().beforeBreak(ctx, *target, reason, sent != nil)
	if err == nil {
		err = c.forceRemove(ctx, *target)
	}
	if err != nil {
		if errors.Is(err, ErrDenied) {
			act := n.act()
			act.After, act.At = "not removed: access denied", time.Now()
			c.auditOrWarn(ctx, act)
		}
		return false, err
	}
	return true, nil
}

// breakWithoutNotice removes an entry although the store has refused its notice. A lack of space must not keep a lock held.
func (c *Client) breakWithoutNotice(ctx context.Context, target driver.Entry, n notice, refusal error) error {
	target, err := c.detachedHolds().beforeBreak(ctx, target, n.Why, false)
	if err != nil && !errors.Is(err, driver.ErrRefused) { // without a seal, the work stops only after the removal
		return err
	}
	if err := c.forceRemove(ctx, target); err != nil {
		return err
	}
	audit, cancel := context.WithTimeout(ctx, defaultBreakGrace)
	defer cancel()
	unrecorded := ""
	if c.NoteAct(audit, n.act()) != nil { // most likely for the same reason
		unrecorded = ", and the audit log has no entry"
	}
	c.warn(ctx, slog.LevelWarn, "holder removed without notice",
		fmt.Errorf("removed %s, but %w, so it had no time to stop%s: %w", n.Target, ErrNotNotified, unrecorded, refusal))
	return nil
}

// prepareBreak returns the current state of the entry to break, and the notice for its owner.
func (c *Client) prepareBreak(ctx context.Context, name string, entry Entry, reason string) (*driver.Entry, notice, error) {
	n := c.newNotice(noticeBreak, name, entry.ID, reason)
	entries, i, err := c.locateEntry(ctx, name, entry)
	switch {
	case err != nil:
		return nil, n, err
	case i < 0:
		return nil, n, fmt.Errorf("%w: entry %s no longer holds or waits for the lock", ErrConflict, entry.ID)
	}
	queue := make([]Entry, len(entries))
	for j, e := range entries {
		queue[j] = readEntry(e)
	}
	role := RoleWaiter
	n.Parked = entries[i].Queue.Space == driver.SpaceWait
	if !n.Parked && i < countHolders(queue) {
		role = RoleHolder
	}
	if w, _ := readWaitRecord(entries[i]); n.Parked && !w.Ordered {
		return nil, n, fmt.Errorf("%w: %s runs an older version, which cannot be evicted during a freeze; stop that process instead", ErrConflict, queue[i].who())
	}
	n.Grace, n.Target = c.opts.BreakGrace.Milliseconds(), describeTarget(role, queue[i])
	return &entries[i], n, nil
}

func describeTarget(role Role, e Entry) string { return sanitize(string(role) + " " + e.who()) }

// noticeLinger is how long a break notice stays in the inbox if the owner did not act on it in time.
const noticeLinger = 10 * time.Second

// Ask sends a release request to the current holders of the named lock, and blocks until all of them have
// released it. Holders receive the request from [Hold.Asked]. The reason follows the same rules as in
// [Client.Break].
//
// Ask returns nil immediately if the lock is free. Waiters do not receive the request, so one of them may
// hold the lock by the time Ask returns.
//
// If ctx is done first, Ask withdraws the request and returns a [*HeldError] that names a holder and matches
// the context's error. If ctx is done before the backend has confirmed the request, the error is
// [ErrUnavailable] instead. Ask returns [ErrLost] if the session ends. Other errors are ErrUnavailable,
// [ErrDenied], [ErrInvalid] and [ErrClosed].
//
// Ask costs one read and three commits per holder.
func (c *Client) Ask(ctx context.Context, name, reason string) error {
	if err := validateNameAndReason(name, reason); err != nil {
		return err
	}
	lock, err := c.Inspect(ctx, name)
	if err != nil {
		return fmt.Errorf("request release of lock %q: %w", name, err)
	}
	sessions := make([]*session, len(lock.Holders()))
	for i, e := range lock.Holders() {
		n := c.newNotice(noticeAsk, name, e.ID, reason)
		n.Target = describeTarget(RoleHolder, e)
		sent, err := c.sendNotice(ctx, e.stored, n)
		if sent != nil {
			defer sent.leave()
			sessions[i] = sent.session
		} else if err == nil {
			sessions[i], err = c.session(ctx)
			defer sessions[i].done()
		}
		if err != nil {
			return fmt.Errorf("request release of lock %q: %w", name, err)
		}
	}
	for i, e := range lock.Holders() {
		err := c.awaitGone(ctx, sessions[i], name, e)
		if ctx.Err() != nil {
			return &HeldError{Name: name, Holder: e.Owner, Since: e.Since, Err: ctx.Err(), foreign: e.Kind == ""}
		}
		if err != nil {
			return fmt.Errorf("request release of lock %q: %w", name, err)
		}
	}
	return nil
}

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

// enterInbox adds n to the inbox of a session.
func (c *Client) enterInbox(ctx context.Context, session string, n notice) (*queueEntry, error) {
	value, err := json.Marshal(n)
	if err != nil { // strings and numbers always encode
		panic(err)
	}
	inbox := &lockable{
		client: c, name: n.Lock, lockConfig: &c.defaultConfig,
		queue: driver.Queue{Space: driver.SpaceInbox, Name: session},
	}
	return inbox.enter(ctx, value)
}

// awaitGone blocks until the entry has been removed from the lock's wait queue.
func (c *Client) awaitGone(ctx context.Context, s *session, name string, entry Entry) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	for backoff := (retry.Backoff{}); ; {
		target, err := c.findEntry(ctx, name, entry)
		if err == nil && target == nil {
			return nil
		}
		if err == nil {
			err = s.awaitEntry(ctx, *target)
		}
		switch {
		case s.ended():
			return s.lossError(name)
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			backoff.Reset()
			continue
		case errors.Is(err, driver.ErrGone): // the next listing confirms it
		case isPermanent(err), errors.Is(err, ErrClosed), errors.Is(err, ErrDenied):
			return mapError(err)
		}
		backoff.Wait(ctx)
	}
}

// forceRemove removes another owner's entry. Removal is idempotent, so it retries until ctx is done.
func (c *Client) forceRemove(ctx context.Context, target driver.Entry) error {
	for backoff := (retry.Backoff{}); ; {
		s, err := c.session(ctx)
		switch {
		case errors.Is(err, driver.ErrRefused):
			err = c.removeWithoutSession(ctx, target, err)
		case err != nil:
			return err
		default:
			err = s.removeEntry(ctx, target)
			s.done()
		}
		switch {
		case err == nil, errors.Is(err, driver.ErrGone):
			return nil
		case errors.Is(err, driver.ErrSessionOver) && s != nil:
			s.terminate(&LostError{Reason: LostSession, Err: err}) // retry with a new session
		case isPermanent(err):
			return mapError(err)
		}
		backoff.Wait(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("%w: outcome unknown: %w", mapError(err), ctx.Err())
		}
	}
}

// removeWithoutSession is like session.removeEntry. It returns refusal if the driver needs a session.
func (c *Client) removeWithoutSession(ctx context.Context, e driver.Entry, refusal error) error {
	switch store := c.store; {
	case e.Plain:
		return c.bridge.release(ctx, e)
	case store.detacher != nil && hasNoSession(e):
		return store.detacher.Remove(ctx, e)
	case store.evicter != nil:
		return store.evicter.Evict(ctx, e)
	}
	return refusal
}
