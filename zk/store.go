package zk

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/lifetime"
	"github.com/lockctl/lockctl/recipes/driver"
)

// store implements driver.Store. It has one ZooKeeper session at a time, for its driver.Session
// and for everything that needs none.
type store struct {
	opts    Options
	user    *conn                           // the user's connection; nil with Dial
	servers []string                        // with Dial
	order   func(servers []string) []string // in which a connection tries them

	ctx    context.Context // ends with Close
	stop   context.CancelFunc
	sweeps lifetime.Group // removals in the background
	others lifetime.Group // what ends by itself, or with ctx

	opening chan struct{} // has a value while someone opens a session, and after Close
	current *zkSession    // the last one opened; for who fills opening
}

var errRefused = errors.New("no server accepts connections")

func newStore(user *conn, servers []string, o Options) *store {
	s := &store{opts: o, user: user, servers: servers, order: shuffled, opening: make(chan struct{}, 1)}
	if user != nil {
		user.budget = joinBudget(user.lib) // until Close
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// shuffled has the clients of a service divide themselves among its servers, those of one
// that fails too.
func shuffled(servers []string) []string {
	servers = slices.Clone(servers)
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	return servers
}

// Engine implements driver.Store.
func (s *store) Engine() string { return "zookeeper" }

// Connect implements driver.Store. With Dial each driver.Session gets a ZooKeeper session that no
// earlier one had; on the user's connection they share that.
func (s *store) Connect(ctx context.Context) (driver.Session, error) {
	for {
		began := time.Now()
		z, err := s.zkSession(ctx, true)
		if err != nil {
			return nil, err
		}
		// The session may be old. Only a sync from now proves what TTL promises.
		err = z.prove(ctx, began)
		switch {
		case err == nil:
			return &session{store: s, zk: z}, nil
		case s.user == nil:
			s.discard(z)
		}
		if !errors.Is(err, driver.ErrSessionOver) || ctx.Err() != nil {
			return nil, err
		}
	}
}

// zkSession returns the live ZooKeeper session, opening one if there is none. One that is taken
// for a driver.Session is closed by that; with Dial it is not taken twice.
func (s *store) zkSession(ctx context.Context, take bool) (*zkSession, error) {
	select {
	case s.opening <- struct{}{}:
		defer func() { <-s.opening }()
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.ctx.Done():
		return nil, driver.ErrClosed
	}
	if s.ctx.Err() != nil {
		return nil, driver.ErrClosed
	}
	old := s.current
	switch {
	case old != nil && old.alive() && (!take || !old.taken || s.user != nil):
		old.taken = old.taken || take
		return old, nil
	case s.user != nil && old != nil && errors.Is(context.Cause(old.ctx), driver.ErrClosed):
		return nil, context.Cause(old.ctx) // the user has closed the connection, for good
	}

	fresh, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	fresh.taken = take
	s.current = fresh
	if old != nil && s.user == nil && !old.taken {
		s.discard(old)
	}
	return fresh, nil
}

// open opens a ZooKeeper session. The context bounds it, and Close ends it. The first one
// fails at once if all servers refuse; later ones wait for servers to come back.
func (s *store) open(ctx context.Context) (*zkSession, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.ctx, func() { cancel(driver.ErrClosed) })()

	if s.user != nil {
		z := newZKSession(s.user, s.opts.Root)
		return z, z.open(ctx, &s.opts)
	}
	c, err := dialConn(s.order(s.servers), s.opts.TTL, s.opts.tls)
	if err != nil {
		return nil, err
	}
	if s.current == nil {
		s.others.Go(func() {
			select {
			case <-c.dialer.refused:
				cancel(errRefused)
			case <-ctx.Done():
			}
		})
	}
	z := newZKSession(c, s.opts.Root)
	if err := z.open(ctx, &s.opts); err != nil {
		s.discard(z)
		return nil, c.unconnected(err)
	}
	return z, nil
}

// discard closes, in the background, a session of our own that never had an entry.
// Whether the server confirms that does not matter.
func (s *store) discard(z *zkSession) {
	z.end(errEnded)
	shut := func() {
		ctx, cancel := context.WithTimeout(context.Background(), closeWait)
		defer cancel()
		z.conn.close(ctx)
	}
	if !s.others.Go(shut) {
		shut() // the store is closed
	}
}

// probe asks for the root, to find out what stands in the way.
func (s *store) probe(ctx context.Context) error {
	z, err := s.zkSession(ctx, false)
	if err != nil {
		return err
	}
	return untilAnswered(ctx, func() error {
		_, err := z.children(ctx, s.opts.Root)
		return ignoreNoNode(err)
	})
}

// Close implements driver.Store. Removals that go on in the background get
// CloseTimeout to finish; a call to List that still runs is ended.
func (s *store) Close() error {
	var err error
	select {
	case <-s.sweeps.Close():
	case <-time.After(s.opts.Client.CloseTimeout):
		err = errors.New("cleanup timed out: entries from an earlier session may remain on the connection passed to Open")
	}
	s.stop()
	<-s.sweeps.Close()
	s.opening <- struct{}{} // nobody opens a session any more
	z := s.current
	switch {
	case s.user != nil:
		if z != nil {
			z.end(driver.ErrClosed)
		}
		s.user.detach()
	case z != nil && !z.taken:
		s.discard(z)
	}
	<-s.others.Close()
	return err
}
