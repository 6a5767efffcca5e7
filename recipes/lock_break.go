package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A break never removes an entry whose owner may still rely on it. It marks the entry, and the mark outlives the operator:
//
//	entry            mark                                   who removes the entry
//	of a session     a notice in the session's inbox        its owner, or the store when the session ends
//	detached hold    a seal, after which no renewal works   a release, or the store at the hold's expiry
//	lease            another ID; see lease_break.go         its owner, or the store at the lease's expiry
//	detached waiter  a withdrawal, which excludes a grant   the operator
//
// A timer could not replace the owner's confirmation, because a session can be renewed without reading its inbox. The same
// goes for a waiter, which can be granted the lock between the operator's read and a removal. lock_break_now.go takes that risk.

// Break makes a holder give up the named lock, or evicts a waiter from its wait queue, without letting two holders overlap.
// It affects exactly the given entry, as returned by [Client.Inspect], [Client.Objects] or [Client.Watch], and never a later one.
//
// The reason must not be empty. It is escaped and truncated as described for [Owner], and is delivered to the
// entry's owner in a [*LostError] whose Reason is [LostBroken]. That error is the cause of a holder's
// context, or the result of a waiter's Lock.
//
// The owner cancels its context, gives its work half of ClientOptions.BreakGrace to stop (at most one eighth of its session's
// TTL), and removes the entry. If the owner is dead, paused or disconnected, the entry ends with its session. A lease client's
// hold and a detached hold can no longer be renewed, and end when they are released or expire. See [Entry.BreakDelay].
//
// Break returns nil once the entry is gone. It waits for at most about a minute, and not at all for a detached hold that has longer
// left. If the entry still exists then, or when ctx is done, the error is a [*BreakPendingError], and the break takes effect
// without this client. If the entry no longer exists when Break starts, it changes nothing and returns [ErrConflict].
//
// Break changes nothing and returns [ErrNotNotified] if another library holds the lock, or the backend is out of space. Only
// [Client.BreakNow] works then. After [ErrUnavailable] or the context's error, the break may or may not take effect. Other errors
// are [ErrInvalid], [ErrDenied] and [ErrClosed].
//
// Break writes an audit entry, and reports to [Trace].Warned if it cannot. It polls up to four times per second while it waits.
func (c *Client) Break(ctx context.Context, name string, entry Entry, reason string) error {
	if err := validateBreak(name, entry, reason); err != nil {
		return err
	}
	_, n, err := c.prepareBreak(ctx, name, entry, reason)
	if err == nil {
		b := &breakCall{holds: c.detachedHolds(), entry: entry, notice: n, audit: sync.OnceFunc(func() { c.auditOrWarn(ctx, n.act()) })}
		if c.bridge != nil {
			b.leases = c.bridge.leases
		}
		err = b.run(ctx)
	}
	return breakError(name, err)
}

func validateBreak(name string, entry Entry, reason string) error {
	if err := validateNameAndReason(name, reason); err != nil {
		return err
	}
	if entry.ID == "" {
		return &InvalidError{Field: "entry", Problem: "has no ID"}
	}
	return nil
}

func breakError(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("break lock %q: %w", name, err)
}

// prepareBreak returns the current state of the entry to break, and the notice for its owner.
func (c *Client) prepareBreak(ctx context.Context, name string, entry Entry, reason string) (*driver.Entry, notice, error) {
	n := c.newNotice(noticeBreak, name, entry.ID, reason)
	entries, i, err := c.locateEntry(ctx, name, entry)
	switch {
	case err != nil:
		return nil, n, err
	case i < 0:
		return nil, n, errEntryGone(entry)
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
	n.Grace, n.Target = c.opts.BreakGrace.Milliseconds(), describeTarget(role, queue[i])
	return &entries[i], n, nil
}

func errEntryGone(entry Entry) error {
	return fmt.Errorf("%w: entry %s no longer holds or waits for the lock", ErrConflict, entry.ID)
}

// A BreakPendingError reports that a break has been stored, but that its entry still exists. It matches [ErrHeld].
type BreakPendingError struct {
	Holder Owner // the entry's owner; treat it as untrusted
	// Until is when the entry should be gone at the latest, by the local clock. If that has passed, the owner is renewing its
	// session without acting on the break, for example because it may not read its inbox.
	Until time.Time
}

// Overdue reports whether Until has passed.
func (e *BreakPendingError) Overdue() bool { return time.Now().After(e.Until) }

// Error implements the error interface.
func (e *BreakPendingError) Error() string {
	if e.Overdue() {
		return fmt.Sprintf("%s is still connected, but has not confirmed the break", e.Holder)
	}
	return fmt.Sprintf("the break takes effect when the hold of %s is released, or by %s", e.Holder, e.Until.UTC().Format(time.RFC3339))
}

// Is reports whether target is [ErrHeld].
func (e *BreakPendingError) Is(target error) bool { return target == ErrHeld }

// BreakDelay returns how long [Client.Break] may take from now if the entry's owner does not respond. That is the time that a
// detached hold has left, and otherwise 1.5 times the owner's TTL, because stores end sessions late. An election in the store
// can add to it.
func (e Entry) BreakDelay(now time.Time) time.Duration {
	switch {
	case e.IsDetachedWaiter() && !e.IsDetached():
		return 0
	case e.IsDetached():
		return max(0, e.Expires().Add(time.Second).Sub(now)) // Expires is rounded down
	}
	return workTTL(cmp.Or(e.TTL.Milliseconds(), int64(e.ttlSeconds)*1000)) * 3 / 2
}

// CanConfirmBreak reports whether [Client.Break] works on the entry. It does not if another library owns it.
func (e Entry) CanConfirmBreak() bool { return e.current }

// maxBreakWait limits the wait of Break, apart from BreakGrace.
const maxBreakWait = time.Minute

// maxMarkWrites is how often a mark may be missing after its write. A concurrent request can explain that once, whereas a store that
// is out of space always extends a hold but keeps its value.
const maxMarkWrites = 3

// A breakCall is one call of Break, on any kind of client.
type breakCall struct {
	holds  detachedHolds
	leases *leaseStore // nil if the client sees no leases
	entry  Entry
	notice notice
	audit  func() // only the first call may have an effect

	withdraw func() // removes the notice; nil until it has been delivered
	writes   int    // of a seal or another ID
}

func (b *breakCall) run(ctx context.Context) error {
	e, err := b.find(ctx)
	if e == nil {
		return cmp.Or(err, errEntryGone(b.entry))
	}
	for e != nil && err == nil { // a waiter can become a detached hold, which needs another mark
		if b.isMarked(*e) {
			b.audit()
			e, err = b.awaitEnd(ctx, readEntry(*e))
		} else if err = b.mark(ctx, *e); err == nil {
			e, err = b.find(ctx)
		}
	}
	if err != nil {
		return err
	}
	b.audit()
	if b.withdraw != nil {
		b.withdraw()
	}
	return nil
}

// find returns the current state of the entry, or nil if it is gone. A waiter on a database can get another token, so that
// identifies only a lease, whose ID a late request can use again.
func (b *breakCall) find(ctx context.Context) (*driver.Entry, error) {
	q := b.notice.queue()
	for scope := (driver.Scope{Space: q.Space, Name: q.Name, First: true, ID: b.entry.ID}); ; scope.First, scope.ID = false, "" {
		entries, err := b.holds.list(ctx, scope)
		i := slices.IndexFunc(entries, func(e driver.Entry) bool { return e.ID == b.entry.ID && (!b.isLease(e) || e.Token == b.entry.Token) })
		if i >= 0 {
			return &entries[i], nil
		}
		if err != nil || !scope.First {
			return nil, err
		}
	}
}

func (b *breakCall) isLease(e driver.Entry) bool { return e.Plain || b.holds.client.store == nil }

func (b *breakCall) isMarked(e driver.Entry) bool {
	if meta, _ := decodeMeta(e.Value); b.isLease(e) || hasNoSession(e) {
		return meta.Seal != nil && meta.Seal.Waits
	}
	return b.withdraw != nil
}

// mark stores the break. The caller then reads the entry again, because it may have changed in the meantime.
func (b *breakCall) mark(ctx context.Context, e driver.Entry) (err error) {
	switch entry := readEntry(e); {
	case !entry.CanConfirmBreak():
		return fmt.Errorf("%w: %s does not use lockctl", ErrNotNotified, entry.who())
	case strings.HasPrefix(e.ID, driver.JointLeasePrefix):
		return fmt.Errorf("%w: a lease client cannot reach a holder in a wait queue", ErrNotNotified)
	case b.writes == maxMarkWrites:
		err = mapError(fmt.Errorf("%w: the backend is out of space", driver.ErrRefused))
	case entry.IsDetached():
		b.writes++
		err = b.holds.sealForBreak(ctx, b.holds.keyOf(e), b.notice.Why)
	case entry.IsDetachedWaiter():
		b.audit() // which is where the waiter's caller finds the reason
		_, err = b.holds.withdrawWithRetries(ctx, e)
	case b.isLease(e):
		b.writes++
		_, err = b.holds.try(ctx, func(ctx context.Context) error { return b.leases.reassign(ctx, e, brokenPrefix) })
	default:
		b.withdraw, err = b.holds.client.deliver(ctx, e, b.notice)
	}
	if errors.Is(err, driver.ErrRefused) {
		return fmt.Errorf("%w: %w", ErrNotNotified, err)
	}
	return err
}

// awaitEnd polls a marked entry. It returns nil once the entry is gone, and the entry if it needs another mark.
func (b *breakCall) awaitEnd(ctx context.Context, marked Entry) (*driver.Entry, error) {
	start, grace := time.Now(), b.holds.client.opts.BreakGrace
	delay := marked.BreakDelay(start)
	pending := &BreakPendingError{Holder: marked.Owner, Until: start.Add(delay)}
	if marked.IsDetached() && delay > maxBreakWait {
		return nil, pending
	}
	wait := min(2*delay, maxBreakWait) + grace // an election in the store can double the delay
	detach.AllowWait(ctx, wait)
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	report := sync.OnceFunc(func() {
		detach.ReportWait(ctx, fmt.Sprintf("still waiting for %s; the break takes effect even if you stop waiting", marked.who()))
	})
	for backoff := (retry.Backoff{Max: maxWorkPoll}); retry.Sleep(ctx, backoff.Next()) == nil; {
		switch e, err := b.find(ctx); {
		case err != nil && ctx.Err() != nil:
		case e == nil || !b.isMarked(*e):
			return e, err
		case time.Since(start) > max(grace, defaultBreakGrace):
			report()
		}
	}
	return nil, pending
}
