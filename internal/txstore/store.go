package txstore

import (
	"cmp"
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	defaultTTL     = 15 * time.Second
	defaultTimeout = 5 * time.Second
	// DefaultPoll is the longest polling interval on a backend that is reached over a network.
	DefaultPoll = 250 * time.Millisecond
	// keepalive is the polling interval while hints arrive. The polls detect outages, lost hints and expired sessions.
	keepalive = 5 * time.Second
)

// A Backend is what a driver supplies.
type Backend struct {
	Ops Ops
	// Leaser accesses the same leases as Ops. It also provides the name of the store, and optionally driver.Prompt and
	// driver.Pooled, which must apply to Ops as well. Closing it must release all of the backend's resources.
	Leaser driver.Leaser
	// Notifier is nil if the backend has no notifications.
	Notifier Notifier
	// Failovers is nil if the backend has no replicas.
	Failovers *Failovers
	// Restoring reports whether a restore is in progress, which explains missing objects and grants. It is nil if the
	// backend's restores are atomic, so that a missing schema is never temporary.
	Restoring func(ctx context.Context) bool
	// LacksTable reports whether a table is known to be missing. It is required if Restoring is set.
	LacksTable func(ctx context.Context) bool
	// CheckTTL, if not nil, returns the error with which Ops.Renew would refuse a TTL.
	CheckTTL func(ctx context.Context, ttl time.Duration) error
	// Clock reads the server's clock. It is nil if that is the client's, and Write.Until is then zero.
	Clock func(ctx context.Context) (time.Time, error)
	// Poll is the default of the longest polling interval, such as DefaultPoll.
	Poll time.Duration
	// WatchInbox makes each session watch its inbox, with hints or else by polling. Set it if that is cheap. Otherwise, a
	// session learns of release requests and breaks from its renewals.
	WatchInbox bool
	// CancelGrace is how long a request may continue after its caller has stopped waiting. Set it if interrupting a request
	// is expensive. The caller is delayed by at most this time.
	CancelGrace time.Duration
}

// A Store implements driver.Store and its optional interfaces on a Backend.
type Store struct {
	backend Backend
	ops     Ops
	ttl     time.Duration
	maxTTL  time.Duration // 0 if the TTL is fixed
	poll    time.Duration // the longest polling interval without hints
	timeout time.Duration // per request
	slots   *connSlots    // limits the requests other than the renewals of sessions

	tasks    lifetime.Group
	calls    callQueue
	hub      *hub
	prober   *prober
	throttle throttle
	janitor  janitor

	completions completions
	enqueuer    *enqueuer // nil if the backend has no EnqueueOps
	interrupted interruptedFollows

	restore     restoreTracker
	lastFailure atomic.Pointer[failure]
	clock       atomic.Pointer[clockReading] // see serverTime

	sessions sync.Map // the *session for each ID, from Connect until Close
}

var (
	_ driver.Store         = (*Store)(nil)
	_ driver.AdaptiveStore = (*Store)(nil)
	_ driver.Clock         = (*Store)(nil)
	_ driver.Journal       = (*Store)(nil)
	_ driver.Counter       = (*Store)(nil)
	_ driver.BatchDeleter  = (*Store)(nil)
)

// NewClient returns a client of b, without contacting the backend. Closing the client closes b.Leaser, and so does a
// failure. It returns recipes.ErrInvalid if an option is out of range.
func NewClient(b Backend, opts *recipes.LeaseOptions) (*recipes.Client, error) {
	var o recipes.LeaseOptions
	if opts != nil {
		o = *opts
	}
	s := &Store{
		backend: b, ops: b.Ops, ttl: cmp.Or(o.TTL, defaultTTL), maxTTL: o.MaxTTL, poll: cmp.Or(o.Poll, b.Poll),
		timeout: cmp.Or(o.Client.ConnectTimeout, defaultTimeout), janitor: janitor{pruning: make(chan struct{}, 1)},
	}
	if pooled, ok := b.Leaser.(driver.Pooled); ok && pooled.PoolSize() > 0 {
		s.slots = newConnSlots(max(1, pooled.PoolSize()-1)) // one connection is reserved for the renewals of sessions
	}
	s.hub = &hub{notifier: b.Notifier, tasks: &s.tasks, topics: map[string]*topic{}}
	s.combineCalls(b.Ops)
	if ops, ok := b.Ops.(EnqueueOps); ok {
		s.enqueuer = &enqueuer{store: s, ops: ops}
	}
	s.prober = newProber(s)
	client, err := recipes.NewBridgedClient(s, s.leaser(), &o)
	if err != nil {
		return nil, oneline.Join(err, s.Close())
	}
	s.janitor.warn = client.Warn
	s.restore.restoring, s.restore.lacksTable, s.restore.warn = b.Restoring, b.LacksTable, client.Warn
	return client, nil
}

// Engine implements driver.Store.
func (s *Store) Engine() string { return s.backend.Leaser.Engine() }

// ReadClock implements driver.Clock.
func (s *Store) ReadClock(ctx context.Context) (now time.Time, err error) {
	if s.backend.Clock != nil {
		err = s.resend(ctx, func(ctx context.Context) (err error) {
			now, err = s.backend.Clock(ctx)
			return err
		})
	}
	return now, err
}

// Close implements driver.Store.
func (s *Store) Close() error {
	s.awaitPrune()
	s.tasks.Stop()
	return s.backend.Leaser.Close()
}

// errRawPath is the error for a queue outside the backend's namespace.
var errRawPath = &recipes.InvalidError{Field: "MutexOptions.Path", Problem: "is supported only on etcd and ZooKeeper"}

// entry converts a row. An empty register has only Queue set.
func (r Row) entry() driver.Entry {
	e := driver.Entry{
		Queue: r.Queue, ID: r.ID, Revision: r.Revision, Version: r.Version, Token: r.Token, Session: r.Session,
		Value: r.Value, Created: r.Created,
	}
	switch {
	case r.Queue.Space == driver.SpaceLock:
		e.Pending, e.Handle = r.Lease == "", lockHandle{}
	case r.Version == 0:
		return driver.Entry{Queue: r.Queue}
	case r.Queue.IsRegister():
		e.ID, e.Revision = registerID(r.Version), r.Version
	}
	return e
}

// registerID returns the ID of the entry that represents one version of a register.
func registerID(version uint64) string { return strconv.FormatUint(version, 10) }

func keyOf(e driver.Entry) Key {
	if e.Queue.IsRegister() {
		return Key{Queue: e.Queue}
	}
	return Key{Queue: e.Queue, Revision: e.Revision, ID: e.ID}
}

// A lockHandle is the Handle of this package's entries in a lock's queue.
type lockHandle struct{}

// GuardKey returns the key of a hold's entry, for a driver's Guard function. queued is false if the hold does not come
// from a client of this package. GuardKey pins the hold, and returns recipes.ErrLost if it is too late for that.
func GuardKey(hold *recipes.Hold) (key Key, queued bool, err error) {
	own, err := hold.Pin()
	_, queued = own.Handle.(lockHandle)
	return keyOf(own), queued, err
}
