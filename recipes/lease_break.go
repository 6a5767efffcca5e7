package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// A break gives a lease another ID, and keeps its expiry. No version of its owner can then renew it, and it still blocks the lock.
// Listings show it under its old ID, with a seal. The owner releases it under the new ID once its work has stopped. The release of
// a detached hold starts in the same way, so that no more work can attach.
const (
	brokenPrefix = "broken-"
	endingPrefix = "ending-"
)

// leaseBreakReason stands in for the reason of a break, which a lease does not store.
const leaseBreakReason = "an operator broke the lock"

// Break is like [Client.Break]. The holder finds out at its next renewal, within a quarter of its TTL, and does not learn who broke
// the lock or why. Its work then has an eighth of the TTL to stop, but at most a second.
//
// Break also returns [ErrNotNotified] if a [Client] holds the lock. It retries through backend failures until ctx is done, and then
// reports the cause of the last one.
func (c *leaseCore) Break(ctx context.Context, name string, entry Entry) error {
	if err := validateBreak(name, entry, leaseBreakReason); err != nil {
		return err
	}
	n := c.client.newNotice(noticeBreak, name, entry.ID, leaseBreakReason)
	b := &breakCall{holds: c.detachedHolds(), leases: c.store, entry: entry, notice: n, audit: func() {}}
	return breakError(name, b.run(ctx))
}

// BreakNow is like [Client.BreakNow]. The holder keeps working until its next renewal fails with [LostUnknown]. Work under a detached
// hold has ClientOptions.BreakGrace to stop. BreakNow retries as Break does.
func (c *leaseCore) BreakNow(ctx context.Context, name string, entry Entry) error {
	if err := validateBreak(name, entry, leaseBreakReason); err != nil {
		return err
	}
	if c.client.ctx.Err() != nil {
		return ErrClosed
	}
	retried := false
	if entry.IsDetached() {
		grace, cancel := context.WithTimeout(ctx, c.client.opts.BreakGrace)
		defer cancel()
		holds := c.detachedHolds()
		if key := holds.keyOf(driver.Entry{Queue: driver.Queue{Name: name}, ID: entry.ID, Token: entry.Token}); holds.checkKey(key) == nil {
			found, _ := holds.stopWork(grace, key, c.client.newSeal(leaseBreakReason), nil) // the caller accepts that the work may continue
			retried = found != nil                                                          // the work may remove the hold
		}
	}
	var cause retryCause
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		attempt, cancel := context.WithTimeout(ctx, c.client.opts.ConnectTimeout)
		lease, err := c.store.leaseOf(attempt, name, entry.ID, entry.Token)
		if err == nil {
			err = c.store.release(attempt, lease)
		}
		cancel()
		err = cause.explain(ctx, err)
		switch {
		case err == nil, retried && errors.Is(err, driver.ErrGone):
			return nil
		case errors.Is(err, driver.ErrGone):
			return breakError(name, fmt.Errorf("%w: lease %s no longer exists", ErrConflict, entry.ID))
		case isPermanent(err), ctx.Err() != nil:
			return breakError(name, mapError(withContextError(ctx, err)))
		}
		retried = true
	}
}

// reassign keeps the owner of a listed lease from renewing it.
func (s *leaseStore) reassign(ctx context.Context, e driver.Entry, prefix string) error {
	lease := driver.Lease{Name: e.Queue.Name, ID: e.ID, Token: e.Token}
	return s.requests.Do(ctx, throttle.Normal, func() error { return s.leaser.Reassign(ctx, lease, prefix+e.ID) })
}

// A reassignedID is the Handle of an entry whose lease has that ID instead of the entry's.
type reassignedID string

// withOriginalID returns the entry of a lease that may have been reassigned.
func withOriginalID(e driver.Entry) driver.Entry {
	implied := seal{Why: releaseReason, Grace: defaultBreakGrace.Milliseconds()}
	id, found := strings.CutPrefix(e.ID, endingPrefix)
	if !found {
		implied.Why, implied.Waits = leaseBreakReason, true
		if id, found = strings.CutPrefix(e.ID, brokenPrefix); !found {
			return e
		}
	}
	meta, ours := decodeMeta(e.Value)
	if !ours {
		return e
	}
	e.ID, e.Session, e.Handle = id, id, reassignedID(e.ID)
	if meta.Seal == nil {
		value, _ := marshal(implied) // strings and numbers always encode
		e.Value = appendRawField(e.Value, "seal", value)
	}
	return e
}

// storedID returns the ID that the lease of an entry has in the store.
func storedID(e driver.Entry) string {
	id, _ := e.Handle.(reassignedID)
	return cmp.Or(string(id), e.ID)
}

// release releases a lease, even if it has been reassigned. Its work must have stopped, or the caller must accept an overlap.
func (s *leaseStore) release(ctx context.Context, lease driver.Lease) error {
	return s.requests.Do(ctx, throttle.Release, func() error {
		id, err := lease.ID, driver.ErrGone
		for _, prefix := range []string{"", brokenPrefix, endingPrefix} {
			if errors.Is(err, driver.ErrGone) {
				lease.ID = prefix + id
				err = s.leaser.Release(ctx, lease)
			}
		}
		return err
	})
}

// errBroken is the result of a renewal that has found a break. The session continues, so that the work has time to stop.
var errBroken = errors.New("the lock was broken")

// checkBroken is called after a renewal has failed with gone. If the lease was broken, it ends the hold and returns errBroken.
// Otherwise, another owner may have the lock already, so the read must be quick.
func (s *leaseSession) checkBroken(ctx context.Context, gone error) error {
	owner, lease := s.owner, s.current()
	grace := min(defaultBreakGrace/2, owner.margin())
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	leases, _ := s.core.leaser.List(ctx, driver.Scope{Space: driver.SpaceLock, Name: lease.Name}) // after a failure, the hold just ends sooner
	if len(leases) == 0 || leases[0].ID != brokenPrefix+lease.ID {
		return gone
	}
	lost := &LostError{Name: lease.Name, Reason: LostBroken, Why: leaseBreakReason}
	owner.mu.Lock()
	var hold *Hold
	for _, qe := range owner.entries[driver.Queue{Space: driver.SpaceLock, Name: lease.Name}] {
		hold = qe.hold
		qe.markBrokenLocked(lost)
	}
	owner.mu.Unlock()
	if hold == nil {
		return gone
	}
	hold.loseToBreak(lost, grace)
	return errBroken
}
