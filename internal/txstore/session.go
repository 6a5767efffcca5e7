package txstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A session implements driver.Session and its optional interfaces.
type session struct {
	store *Store
	id    string

	firstTTL time.Duration
	expiry   atomic.Pointer[time.Time] // one TTL after the start of the last request that opened or renewed the session
	lastTTL  atomic.Int64              // the TTL of the latest successful request

	done     chan struct{}
	doneOnce sync.Once
	detached atomic.Bool // see detach.go

	entries atomic.Uint64 // numbers the entry IDs
	updates atomic.Uint64 // numbers the updates
	lanes   lanes

	lastClaim atomic.Pointer[claimTime] // of the last item that the server chose

	roster         roster
	removingStrays atomic.Bool
	members        members
	inbox          inbox
}

var (
	_ driver.Session         = (*session)(nil)
	_ driver.VariableSession = (*session)(nil)
	_ driver.Prompt          = (*session)(nil)
	_ driver.Claimer         = (*session)(nil)
	_ driver.Surveyor        = (*session)(nil)
	_ driver.LeaseJoiner     = (*session)(nil)
)

// Connect implements driver.Store.
func (s *Store) Connect(ctx context.Context) (driver.Session, error) { return s.ConnectFor(ctx, s.ttl) }

// TTLRange implements driver.AdaptiveStore.
func (s *Store) TTLRange() (shortest, longest time.Duration) { return s.ttl, s.maxTTL }

// ConnectFor implements driver.AdaptiveStore.
func (s *Store) ConnectFor(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	sess := &session{store: s, firstTTL: ttl, done: make(chan struct{})}
	sess.lastTTL.Store(int64(ttl))
	sess.lanes.slots = make(chan struct{}, len(sess.lanes.used))
	sess.inbox.renewed, sess.inbox.signal = signal()
	err := s.resend(ctx, func(ctx context.Context) error {
		var id [8]byte
		_, _ = rand.Read(id[:])             // never fails
		sess.id = hex.EncodeToString(id[:]) // the session of a failed attempt expires
		sess.expiry.Store(new(time.Now().Add(ttl)))
		return s.ops.OpenSession(ctx, sess.id, ttl)
	})
	if err != nil {
		return nil, err
	}
	s.sessions.Store(sess.id, sess)
	return sess, nil
}

// openSession returns the session with the given ID, or nil if this Store has not opened it or has closed it.
func (s *Store) openSession(id string) *session {
	value, _ := s.sessions.Load(id)
	sess, _ := value.(*session)
	return sess
}

func (s *session) ID() string            { return s.id }
func (s *session) TTL() time.Duration    { return s.firstTTL }
func (s *session) Done() <-chan struct{} { return s.done }

func (s *session) Prompt() bool {
	prompt, ok := s.store.backend.Leaser.(driver.Prompt)
	return ok && prompt.Prompt()
}

func (s *session) markDone() { s.doneOnce.Do(func() { close(s.done) }) }

// check returns err, and closes Done if it means that the session is over.
func (s *session) check(err error) error {
	if errors.Is(err, driver.ErrSessionOver) {
		s.markDone()
	}
	return err
}

func (s *session) Renew(ctx context.Context) error { return s.RenewFor(ctx, s.firstTTL) }

func (s *session) RenewFor(ctx context.Context, ttl time.Duration) error {
	number, expiry := s.roster.startRenewal(), time.Now().Add(ttl)
	renewal, err := s.store.ops.Renew(ctx, s.id, ttl) // has a reserved connection
	if err != nil {
		return s.store.restore.convert(ctx, err) // closing Done would keep the error from explaining the loss
	}
	s.lastTTL.Store(int64(ttl))
	s.members.reportLost(renewal.Lost)
	s.reconcile(number, renewal, *s.expiry.Swap(&expiry))
	s.inbox.report(renewal.Inbox)
	s.store.reapAsync(renewal.Expired)
	return nil
}

func (s *session) Close(ctx context.Context) error {
	s.store.sessions.Delete(s.id)
	if s.detached.Load() {
		return nil
	}
	for backoff := (retry.Backoff{}); ; {
		done, err := s.store.endSession(ctx, s.id, false)
		if done || isPermanent(err) {
			return err
		}
		if retry.Sleep(ctx, backoff.Next()) != nil {
			return cmp.Or(err, ErrGuarded)
		}
	}
}

func (s *session) Ahead(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	var position Position
	if err := s.store.resend(ctx, func(ctx context.Context) (err error) {
		position, err = s.store.ops.Locate(ctx, s.id, keyOf(own))
		return err
	}); err != nil {
		return nil, s.check(err)
	}
	s.members.observe(own.ID, position.Lease)
	return position.ahead(), nil
}

func (p Position) ahead() *driver.Entry {
	if p.Ahead == nil {
		return nil
	}
	return new(p.Ahead.entry())
}

func (s *session) Await(ctx context.Context, other driver.Entry) error {
	return s.store.prober.await(ctx, other)
}

func (s *session) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	var row Row
	if err := s.store.send(ctx, func(ctx context.Context) (err error) {
		row, err = s.store.ops.Update(ctx, s.id, keyOf(own), s.updates.Add(1), value)
		return err
	}); err != nil {
		return own, s.check(err)
	}
	s.store.wrote(own.Queue, Updated+Hint(own.ID), false)
	row.Value = value
	return row.entry(), nil
}

func (s *session) Leave(ctx context.Context, own driver.Entry) error {
	s.roster.leaving(own.ID)
	_, err := s.store.call(ctx, Call{Op: OpLeave, Session: s.id, Key: keyOf(own)})
	if err == nil || errors.Is(err, driver.ErrGone) {
		s.roster.forget(own.ID)
		s.members.forget(own.ID)
	}
	if err == nil {
		s.store.wrote(own.Queue, Removed+Hint(own.ID), false)
	}
	return s.check(err)
}
