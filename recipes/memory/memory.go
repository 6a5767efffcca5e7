package memory

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const defaultTTL = 15 * time.Second

// Options configures a client. A nil *Options selects the defaults.
type Options struct {
	// Root is the client's namespace. Clients with different roots do not share locks. Defaults to
	// "/lockctl".
	Root string
	// TTL is how long the server keeps a session without a renewal. Defaults to 15 s.
	TTL time.Duration
	// MaxTTL, if greater than TTL, makes the TTL adaptive; see [recipes.LeaseOptions]. As on etcd, a new TTL
	// applies from the next session.
	MaxTTL time.Duration
	// Link is the connection to the server. Defaults to a link that never fails.
	Link *Link
	// Client holds the options that are common to all drivers.
	Client recipes.ClientOptions
}

// Open returns a client of the server. A nil opts selects the defaults. It returns [recipes.ErrInvalid] if an
// option is out of range.
func Open(server *Server, opts *Options) (*recipes.Client, error) {
	var client recipes.ClientOptions
	if opts != nil {
		client = opts.Client
	}
	store, err := NewStore(server, opts)
	if err != nil {
		return nil, err
	}
	return recipes.NewClient(store, &client)
}

// NewStore returns the [driver.Store] that [Open] would use, for tests that wrap it before passing it to
// [recipes.NewClient]. It ignores Options.Client, and returns [recipes.ErrInvalid] if an option is out of
// range.
func NewStore(server *Server, opts *Options) (driver.Store, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	if server == nil {
		return nil, &recipes.InvalidError{Field: "server", Problem: "is nil"}
	}
	if o.Root == "" {
		o.Root = "/lockctl"
	}
	if o.TTL == 0 {
		o.TTL = defaultTTL
	}
	if o.TTL < 0 {
		return nil, &recipes.InvalidError{Field: "Options.TTL", Problem: "must not be negative"}
	}
	if o.MaxTTL != 0 && (o.MaxTTL < o.TTL || o.MaxTTL > 24*time.Hour) {
		return nil, &recipes.InvalidError{Field: "Options.MaxTTL", Problem: "must be between the TTL (" + o.TTL.String() + ") and 24h"}
	}
	if o.Link == nil {
		o.Link = &Link{}
	}
	return &store{server: server, root: o.Root, ttl: o.TTL, maxTTL: o.MaxTTL, link: o.Link}, nil
}

// store implements driver.Store.
type store struct {
	server *Server
	root   string
	ttl    time.Duration
	maxTTL time.Duration
	link   *Link
}

func (s *store) Engine() string { return "memory" }

func (s *store) Close() error { return nil }

func (s *store) Connect(ctx context.Context) (driver.Session, error) { return s.ConnectFor(ctx, s.ttl) }

// TTLRange implements driver.AdaptiveStore.
func (s *store) TTLRange() (shortest, longest time.Duration) { return s.ttl, s.maxTTL }

// ConnectFor implements driver.AdaptiveStore.
func (s *store) ConnectFor(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	var r *sessionRecord
	err := s.link.call(ctx, func() { r = s.server.connect(ttl) })
	if err != nil {
		return nil, err // if the session was created anyway, it will expire
	}
	sess := &session{store: s, record: r, done: make(chan struct{})}
	sess.ctx, sess.stop = context.WithCancel(context.Background())
	sess.wg.Go(sess.watchExpiry)
	return sess, nil
}

func (s *store) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	for { // reads are safe to retry
		var entries []driver.Entry
		err := s.link.call(ctx, func() { entries = s.server.list(s.root, scope) })
		if !errors.Is(err, errCut) {
			return entries, err
		}
	}
}

func (s *store) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	for lost := false; ctx.Err() == nil; {
		requests, replies, changed := s.link.state()
		if !requests && !replies {
			lost = false
			s.stream(ctx, scope, sink)
			continue
		}
		if !lost {
			lost = true
			sink(driver.Event{Type: driver.Lost, Err: errStalled})
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// stream sends the current entries and then each change to sink, until replies are stalled or ctx is canceled.
func (s *store) stream(ctx context.Context, scope driver.Scope, sink func(driver.Event)) {
	w := s.server.subscribe(s.root, scope)
	defer s.server.unsubscribe(w)
	for ctx.Err() == nil {
		_, replies, changed := s.link.state()
		if replies {
			return
		}
		for _, ev := range s.server.takeEvents(w) {
			sink(ev)
		}
		select {
		case <-w.wake:
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// session implements driver.Session.
type session struct {
	store  *store
	record *sessionRecord
	done   chan struct{}

	ctx  context.Context // canceled by Close
	stop context.CancelFunc
	wg   sync.WaitGroup
}

func (s *session) ID() string            { return s.record.id }
func (s *session) TTL() time.Duration    { return s.record.ttl }
func (s *session) Done() <-chan struct{} { return s.done }

// watchExpiry closes s.done when the session has ended on the server and the link delivers the notification.
func (s *session) watchExpiry() {
	select {
	case <-s.ctx.Done():
		return
	case <-s.record.ended:
	}
	for {
		switch err := s.store.link.wait(s.ctx, &s.store.link.repliesStalled); {
		case err == nil:
			close(s.done)
			return
		case s.ctx.Err() != nil:
			return
		}
	}
}

func (s *session) Renew(ctx context.Context) error {
	var result error
	if err := s.store.link.call(ctx, func() { result = s.store.server.renew(s.record) }); err != nil {
		return err
	}
	return result
}

func (s *session) Enter(ctx context.Context, queue driver.Queue, value []byte) (own driver.Entry, ahead *driver.Entry, err error) {
	return s.enter(ctx, queue, value, 0, "")
}

func (s *session) key(queue driver.Queue) queueKey {
	if queue.Raw != "" {
		return queueKey{queue: queue}
	}
	return queueKey{s.store.root, queue}
}

func (s *session) enter(ctx context.Context, queue driver.Queue, value []byte, tag uint32, mark string) (own driver.Entry, ahead *driver.Entry, err error) {
	key, id := s.key(queue), rand.Text()+mark
	for { // the entry's ID makes retries idempotent
		var result error
		err = s.store.link.call(ctx, func() {
			own, ahead, result = s.store.server.enter(s.record, key, id, value, tag)
		})
		if err == nil {
			return own, ahead, result
		}
		if !errors.Is(err, errCut) {
			return own, nil, err
		}
	}
}

func (s *session) Ahead(ctx context.Context, own driver.Entry) (ahead *driver.Entry, err error) {
	var result error
	err = s.store.link.call(ctx, func() { ahead, result = s.store.server.ahead(s.record, own) })
	if err != nil {
		return nil, err
	}
	return ahead, result
}

func (s *session) Await(ctx context.Context, other driver.Entry) error {
	if err := s.store.link.wait(ctx, &s.store.link.requestsStalled); err != nil {
		return err
	}
	if err := s.store.server.await(ctx, other); err != nil {
		return err
	}
	return s.store.link.wait(ctx, &s.store.link.repliesStalled)
}

func (s *session) Leave(ctx context.Context, own driver.Entry) error {
	var result error
	if err := s.store.link.call(ctx, func() { result = s.store.server.leave(s.record, own) }); err != nil {
		return err
	}
	return result
}

func (s *session) Close(ctx context.Context) error {
	s.stop()
	s.wg.Wait()
	for { // ending a session is idempotent
		if err := s.store.link.call(ctx, func() { s.store.server.endSession(s.record) }); !errors.Is(err, errCut) {
			return err
		}
	}
}
