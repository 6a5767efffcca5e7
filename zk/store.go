package zk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/onecluster"
	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A store implements driver.Store. It has one current ZooKeeper session, which serves both its driver.Session and the
// operations that need no session.
type store struct {
	opts         Options
	userConn     *conn                           // nil with Dial
	servers      []string                        // nil with Open
	guard        *onecluster.Guard               // nil unless there are several servers
	orderServers func(servers []string) []string // returns the order in which a connection tries the servers

	ctx        context.Context // canceled by Close
	stop       context.CancelFunc
	sweeps     lifetime.Group // background removals of stray nodes
	background lifetime.Group // other goroutines, which exit on their own or when ctx is canceled

	// A recursive watch can't be removed, so watches of the whole root have a connection of their own. Otherwise, a
	// long-lived watch of one space could keep receiving the events of all spaces.
	rootSide, spaceSide sideSlot

	openSem chan struct{}  // held while a session is being opened, and permanently after Close
	current *zkSession     // the most recently opened session; guarded by openSem
	dialed  wire.Transport // of the latest attempt to open a session; guarded by openSem

	timeout         atomic.Int64 // the session timeout to request, as a time.Duration
	warnedShortened atomic.Bool
	watchWarnings   sync.Map // has each wire.Code, and wire.ErrHungUp, that was reported for a watch
	requestLimit    *requestLimit
	clock           serverClock
	versions        versionLog
	presence        presenceCache
	flat            flatState
	sharedACL       atomic.Pointer[[]gozk.ACL]            // nil until it is needed; see acl_shared.go
	spaceACLs       atomic.Pointer[map[string][]gozk.ACL] // nil unless the client has the default ACL; see acl_space.go
}

var errAllRefused = errors.New("no server accepts connections")

func newStore(userConn *conn, servers []string, o Options) *store {
	s := &store{opts: o, userConn: userConn, servers: servers, orderServers: shuffled, openSem: make(chan struct{}, 1)}
	s.requestLimit, s.guard = newRequestLimit(&o), onecluster.New(servers, s.startSurvey)
	s.timeout.Store(int64(o.TTL))
	if userConn != nil {
		userConn.budget = joinBudget(userConn.lib) // until Close
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// shuffled returns the servers in random order. That spreads clients across the ensemble, also when a server fails.
func shuffled(servers []string) []string {
	servers = slices.Clone(servers)
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	return servers
}

// Engine implements driver.Store.
func (s *store) Engine() string { return "zookeeper" }

// Connect implements driver.Store. With Dial, each driver.Session gets its own ZooKeeper session. With Open, they all
// share the session of the user's connection.
func (s *store) Connect(ctx context.Context) (driver.Session, error) {
	for {
		start := time.Now()
		z, err := s.zkSession(ctx, true)
		if err != nil {
			return nil, err
		}
		// The ZooKeeper session may be old, and the TTL must count from this call.
		err = z.verifyAlive(ctx, start)
		switch {
		case err == nil:
			s.warnIfShortened(z)
			return &session{store: s, zk: z}, nil
		case s.userConn == nil:
			s.discard(z)
		}
		if !errors.Is(err, driver.ErrSessionOver) || ctx.Err() != nil {
			return nil, err
		}
	}
}

// TTLRange implements driver.AdaptiveStore.
func (s *store) TTLRange() (shortest, longest time.Duration) { return s.opts.TTL, s.opts.MaxTTL }

// ConnectFor implements driver.AdaptiveStore.
func (s *store) ConnectFor(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	s.timeout.Store(int64(ttl))
	return s.Connect(ctx)
}

// warnIfShortened warns, once per store, if the server granted a shorter session timeout than was requested.
func (s *store) warnIfShortened(z *zkSession) {
	if s.opts.Warn == nil || z.conn.transport == nil {
		return
	}
	granted := z.conn.transport.SessionTimeout()
	if granted >= s.opts.TTL.Truncate(time.Millisecond) || s.warnedShortened.Swap(true) {
		return
	}
	requested := "the requested TTL"
	if s.opts.TTL == DefaultDialTTL {
		requested = "the default TTL"
	}
	s.opts.Warn(fmt.Sprintf("ZooKeeper granted a session timeout of %[1]v instead of %v, %s, so locks may not survive a failover: "+
		"raise maxSessionTimeout on the servers (it defaults to 20 times tickTime), or set the TTL to %[1]v (ttl=%[1]v in the URL) "+
		"to accept the limit", granted, s.opts.TTL, requested))
}

// zkSession returns the live ZooKeeper session, opening one if necessary. If claim is set, the session is for a
// driver.Session, which must close it. With Dial, a session is claimed at most once.
func (s *store) zkSession(ctx context.Context, claim bool) (*zkSession, error) {
	select {
	case s.openSem <- struct{}{}:
		defer func() { <-s.openSem }()
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.ctx.Done():
		return nil, driver.ErrClosed
	}
	if s.ctx.Err() != nil {
		return nil, driver.ErrClosed
	}
	old, timeout := s.current, time.Duration(s.timeout.Load())
	switch {
	case old != nil && old.alive() && (!claim || !old.claimed && old.requested == timeout || s.userConn != nil):
		old.claimed = old.claimed || claim
		return old, nil
	case s.userConn != nil && old != nil && errors.Is(context.Cause(old.ctx), driver.ErrClosed):
		return nil, context.Cause(old.ctx) // the user has closed the connection
	}

	fresh, err := s.open(ctx, timeout)
	for backoff := (retry.Backoff{Max: maxBackoff}); s.userConn == nil && errors.Is(err, driver.ErrSessionOver) && ctx.Err() == nil; {
		backoff.Wait(ctx) // a local session (localSessionsEnabled) does not outlive its server's restart or an election
		fresh, err = s.open(ctx, timeout)
	}
	if err != nil {
		return nil, err
	}
	fresh.claimed, fresh.requested = claim, timeout
	s.current = fresh
	if old != nil && s.userConn == nil && !old.claimed {
		s.discard(old)
	}
	return fresh, nil
}

// open opens a ZooKeeper session, unless ctx is canceled or the store is closed first. The store's first session fails
// immediately if every server refuses to connect. Later sessions wait for a server to return.
func (s *store) open(ctx context.Context, timeout time.Duration) (*zkSession, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.ctx, func() { cancel(driver.ErrClosed) })()

	if s.userConn != nil {
		z := newZKSession(s.userConn, s.opts.Root)
		z.watches.refused = s.warnIfWatchRefused
		return z, z.open(ctx, &s.opts)
	}
	servers := s.orderServers(s.servers)
	if s.dialed != nil { // a local session ends when it moves, and the next one must not return to that server
		servers = s.dialed.LaggardLast(servers)
	}
	c, err := dialConn(servers, timeout, &s.opts, s.guard)
	if err != nil {
		return nil, err
	}
	s.dialed = c.transport
	var refused <-chan struct{}
	if s.current == nil {
		refused = c.transport.Refused()
	}
	s.background.Go(func() {
		select {
		case <-refused:
			cancel(errAllRefused)
		case <-c.transport.Expired():
			cancel(driver.ErrSessionOver)
		case <-ctx.Done():
		}
	})
	z := newZKSession(c, s.opts.Root)
	z.watches.refused = s.warnIfWatchRefused
	denied := c.transport.Denied()
	defer context.AfterFunc(denied, func() { cancel(context.Cause(denied)) })()
	if err := z.open(ctx, &s.opts); err != nil {
		s.discard(z)
		return nil, cmp.Or(context.Cause(denied), c.withDialError(err))
	}
	if err := s.checkSession(ctx, z); err != nil {
		s.discard(z)
		return nil, err
	}
	return z, nil
}

// discard closes a session from Dial in the background. The session never had an entry, so it needs no confirmation.
func (s *store) discard(z *zkSession) {
	z.cancel(errSessionClosed)
	closeConn := func() {
		ctx, cancel := context.WithTimeout(context.Background(), wire.CloseTimeout)
		defer cancel()
		z.conn.close(ctx)
	}
	if !s.background.Go(closeConn) {
		closeConn() // the store is closed
	}
}

// probe lists the root node to check connectivity and permissions.
func (s *store) probe(ctx context.Context) error {
	for {
		z, err := s.zkSession(ctx, false)
		if err != nil {
			return err
		}
		overlap.Start(ctx)
		err = retryUntilReply(ctx, func() error {
			spaces, err := z.children(ctx, s.opts.Root)
			if err == nil && s.opts.creatorOnly {
				err = s.checkRootIsPrivate(ctx, z)
				if err == nil {
					err = s.loadSpaceACLs(ctx, z, spaces.Names)
				}
			}
			return ignoreNoNode(err)
		})
		if !errors.Is(err, driver.ErrSessionOver) || ctx.Err() != nil {
			return err
		}
	}
}

// Close implements driver.Store. It gives background removals CloseTimeout to finish, and cancels running List calls.
func (s *store) Close() error {
	var err error
	select {
	case <-s.sweeps.Close():
	case <-time.After(s.opts.Client.CloseTimeout):
		err = errors.New("cleanup timed out: entries from an earlier session may remain on the connection passed to Open")
	}
	s.stop()
	<-s.sweeps.Close()
	s.openSem <- struct{}{} // never released
	z := s.current
	switch {
	case s.userConn != nil:
		if z != nil {
			z.cancel(driver.ErrClosed)
		}
		s.userConn.detach()
	case z != nil && !z.claimed:
		s.discard(z)
	}
	<-s.background.Close()
	return err
}
