package recipes

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An RWMutex is a distributed reader/writer lock, held by either one writer or any number of readers. Readers
// and writers share one FIFO wait queue. A reader that arrives after a writer waits for that writer, so
// writers do not starve, and consecutive readers acquire the lock together. A [Mutex] of the same name acts
// as a writer.
//
// Create an RWMutex with [Client.RWMutex]. It does not contact the backend until it is used, does not need to
// be closed, and is safe for concurrent use. Like Mutex, it is not reentrant: a reader that calls Lock with
// its hold's context gets [ErrDeadlock], and should call [RWMutex.Upgrade] instead.
//
// When a writer releases the lock, each reader waiting behind it costs one event and one listing of the wait
// queue. The number of requests that a reader sends does not depend on the number of other readers.
type RWMutex struct {
	lockable
	exclusive, shared lockMode
}

// RWMutex returns the reader/writer lock with the given name. Names and options are the same as for
// [Client.Mutex]. With MutexOptions.Path, every hold excludes other programs as a writer would, so their readers
// cannot share the lock with this package's readers.
func (c *Client) RWMutex(name string, opts *MutexOptions) (*RWMutex, error) {
	l, err := c.newLockable(name, opts)
	if err != nil {
		return nil, err
	}
	if l.build != 0 {
		return nil, errBuildNeedsMutex
	}
	return &RWMutex{
		lockable:  l,
		exclusive: lockMode{meta: l.newTemplate(KindRWMutex, "", permitInfo{})},
		shared:    lockMode{meta: l.newTemplate(KindRWMutex, modeShared, permitInfo{}), shared: true},
	}, nil
}

// Name returns the name of the lock.
func (m *RWMutex) Name() string { return m.name }

// Lock blocks until it acquires the lock for writing. See [Mutex.Lock].
func (m *RWMutex) Lock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindRWMutex, func(ctx context.Context) (*Hold, error) { return m.lock(ctx, &m.exclusive) })
}

// TryLock tries to acquire the lock for writing. See [Mutex.TryLock].
func (m *RWMutex) TryLock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindRWMutex, func(ctx context.Context) (*Hold, error) { return m.tryLock(ctx, &m.exclusive) })
}

// RLock blocks until it acquires the lock for reading. Concurrent readers have distinct fencing tokens, all
// smaller than that of the next [RWMutex.Lock]. In other respects RLock behaves like [Mutex.Lock].
func (m *RWMutex) RLock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindRWMutex, func(ctx context.Context) (*Hold, error) { return m.lock(ctx, &m.shared) })
}

// TryRLock acquires the lock for reading if no writer holds it or is waiting for it. Otherwise it immediately
// returns a [*HeldError] that names the writer. Other errors are those of [RWMutex.Lock].
func (m *RWMutex) TryRLock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindRWMutex, func(ctx context.Context) (*Hold, error) { return m.tryLock(ctx, &m.shared) })
}

// RLocker returns a [Locker] that acquires the lock for reading.
func (m *RWMutex) RLocker() Locker[*Hold] { return rlocker{m} }

type rlocker struct{ m *RWMutex }

func (r rlocker) Lock(ctx context.Context) (*Hold, error)    { return r.m.RLock(ctx) }
func (r rlocker) TryLock(ctx context.Context) (*Hold, error) { return r.m.TryRLock(ctx) }

var _ Locker[*Hold] = (*RWMutex)(nil)

// Downgrade atomically converts a write hold to a read hold, so no other writer can acquire the lock in
// between. Readers waiting directly behind the hold acquire the lock too. The hold keeps its fencing token.
// Downgrade does not wait for MutexOptions.MinHold. Downgrading a read hold is harmless.
//
// Downgrade returns [ErrLost] if the hold was lost or released, and [ErrInvalid] if it belongs to another
// lock. After [ErrUnavailable] or [ErrDenied], treat the hold as a read hold: the downgrade may have taken
// effect, or may do so later. Calls of Downgrade, Upgrade and [Hold.Publish] on one hold are serialized.
func (m *RWMutex) Downgrade(ctx context.Context, hold *Hold) error {
	if err := m.checkOwns(hold); err != nil {
		return err
	}
	u, err := hold.beginUpdate(ctx, opChangeMode)
	if err != nil {
		return err
	}
	defer u.end()
	return u.setMode(ctx, modeShared, false)
}

// Upgrade converts a read hold to a write hold if the caller is the only reader. It never waits, and does
// nothing to a write hold.
//
// If other readers hold the lock or are next in the wait queue, Upgrade returns a [*HeldError] that names one
// of them, and the hold remains a read hold. Two readers that upgrade concurrently therefore cannot deadlock,
// but both may fail. During a freeze, the error also matches [ErrFrozen]. An upgrade costs two commits.
//
// The hold keeps its fencing token, which exceeds those of earlier writers, but not those of readers that arrived
// after it. If a resource also records the tokens of readers, release the hold and call [RWMutex.Lock] instead.
//
// Other errors are those of [RWMutex.Downgrade]. After [ErrUnavailable] or [ErrDenied], the hold is a read hold,
// but may block new readers until the client has rolled the upgrade back in the background.
func (m *RWMutex) Upgrade(ctx context.Context, hold *Hold) error {
	if err := m.checkOwns(hold); err != nil || hold.isWriter() { // otherwise a waiting reader would fail the upgrade and be admitted
		return err
	}
	if hold.ctx.Err() != nil {
		return hold.endedError()
	}
	u, err := hold.beginUpdate(ctx, opChangeMode) // a change of mode between the steps below could admit a reader
	if err != nil {
		return err
	}
	defer u.end()
	if hold.isWriter() { // a concurrent Upgrade has succeeded
		return nil
	}
	if err := m.refuseIfFrozen(ctx); err != nil {
		return err
	}
	// Once the entry is marked as exclusive, later readers wait for it. Earlier readers appear in the listing.
	if err := u.setMode(ctx, "", true); err != nil {
		if u.unconfirmed != nil {
			u.rollBackAsync()
		}
		return err
	}
	err = m.finishUpgrade(ctx, u)
	if err == nil {
		hold.changingMode.Store(false)
		return nil
	}
	undoCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), m.client.opts.CloseTimeout)
	defer cancel()
	undoErr := u.setMode(undoCtx, modeShared, false)
	if undoErr == nil {
		return err
	}
	u.rollBackAsync()
	if errors.Is(err, ErrHeld) { // that error promises a read hold
		return undoErr
	}
	return oneline.Join(err, undoErr)
}

// rollBackAsync makes the entry shared again in the background, so that a failed Upgrade does not block new readers for
// the rest of the hold. The next confirmed update ends the rollback, so it cannot undo a later Upgrade.
func (u *updater) rollBackAsync() {
	if u.rollingBack {
		return
	}
	u.rollingBack = true
	h := u.hold
	h.lock.client.spawn(func() { // exits when the store confirms or the hold ends
		for h.ctx.Err() == nil && h.updateMeta(h.ctx, opChangeMode, nil) != nil {
			retry.Sleep(h.ctx, retry.Jitter(2*retry.DefaultMax)) // permissions or space can be restored
		}
	})
}

// finishUpgrade makes a hold that already excludes new readers a write hold, unless a reader or a freeze is in the way.
func (m *RWMutex) finishUpgrade(ctx context.Context, u *updater) error {
	other, err := m.otherReader(ctx, u.hold)
	switch {
	case err != nil:
		return err
	case other != nil:
		return newHeldError(m.name, other, nil)
	}
	if err := u.setMode(ctx, "", false); err != nil {
		return err
	}
	return m.checkUpgrade(ctx)
}

// otherReader returns an entry that may hold the lock together with hold, or nil. That is any entry ahead of hold,
// and any entry behind it up to the first one that was created as exclusive.
func (m *RWMutex) otherReader(ctx context.Context, hold *Hold) (*driver.Entry, error) {
	// Readers notice an upgrade only in the first entry, so hold must be first before a waiting writer is seen to block
	// them. One listing cannot show that, because it need not be a snapshot.
	own, front := hold.entry.snapshot(), m.scope()
	front.First = true
	entries, err := m.client.list(ctx, front)
	if err == nil && (len(entries) == 0 || entries[0].Revision >= own.Revision) {
		entries, err = m.client.list(ctx, m.scope())
	}
	if err != nil {
		return nil, fmt.Errorf("upgrade %q: %w", m.name, err)
	}
	for i, e := range entries {
		changed := e.Version != e.Revision // the entry's owner may be upgrading too
		switch {
		case e.ID == own.ID:
		case e.Revision < own.Revision || isShared(e) || changed:
			return &entries[i], nil
		default:
			return nil, nil
		}
	}
	return nil, nil
}

const opChangeMode = "change mode of lock"

// setMode changes the mode of the hold's entry. Observers see an entry that is upgrading as shared.
func (u *updater) setMode(ctx context.Context, mode string, upgrading bool) error {
	u.hold.changingMode.Store(true)
	return u.write(ctx, opChangeMode, func(meta *entryMeta) { meta.Mode, meta.Upgrading = mode, upgrading })
}

func (m *RWMutex) checkOwns(hold *Hold) error {
	if hold == nil || hold.lock.queue != m.queue || hold.lock.client != m.client {
		return &InvalidError{Field: "hold", Problem: "does not belong to this lock"}
	}
	return nil
}

// isWriter reports whether the hold is known to be exclusive and has not ended.
func (h *Hold) isWriter() bool {
	entry := readEntry(h.entry.snapshot())
	return !h.changingMode.Load() && !entry.Shared && entry.Permits == 0 && h.ctx.Err() == nil
}
