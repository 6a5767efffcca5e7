package zk

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestPausedServerTimesOut uses a server that accepts connections but never replies.
func TestPausedServerTimesOut(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	s := zkserver.Start(t, 1)
	url := urlFor(s, "/paused")
	held := dial(t, url+"?ttl=20s", nil)
	hold := lock(t, held, "held")
	s.Pause(t, 0)
	for name, bound := range map[string]struct {
		ctx  time.Duration
		opts *Options
	}{
		"by the context":      {300 * time.Millisecond, withLongTimeouts(nil)},
		"by the options":      {waitTimeout, &Options{Client: recipes.ClientOptions{ConnectTimeout: 300 * time.Millisecond}}},
		"with a long timeout": {300 * time.Millisecond, withLongTimeouts(&Options{TTL: time.Hour})},
	} {
		limit := testCtx(t) // expires before the longer timeout
		ctx, cancel := context.WithTimeout(limit, bound.ctx)
		_, err := Dial(ctx, url, bound.opts)
		cancel()
		require.ErrorIs(t, err, recipes.ErrUnavailable, name)
		require.NoError(t, limit.Err(), "%s: the shorter timeout must apply", name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel()
	_, err := held.Objects(ctx, recipes.Filter{})
	require.ErrorIs(t, err, context.DeadlineExceeded)
	s.Resume(t, 0)
	require.NoError(t, hold.Context().Err())
	require.NoError(t, hold.Unlock(testCtx(t)))
}

// TestOutageKeepsNoRequests counts goroutines, so it can't run in parallel.
func TestOutageKeepsNoRequests(t *testing.T) {
	s := zkserver.Start(t, 1)
	link := linkTo(t, s.Addrs()[0])
	c := dial(t, "zk://"+link.Addr()+"/outage", nil)
	link.Stall(faultlink.Both)
	link.Cut()
	const times = 50
	for range times {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Millisecond)
		_, err := c.Objects(ctx, recipes.Filter{})
		cancel()
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
	stacks := make([]byte, 4<<20)
	kept := strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "lockctl/zk.call[")
	require.Less(t, kept, times/2)
	link.Resume()
	_, err := c.Objects(testCtx(t), recipes.Filter{})
	require.NoError(t, err)
}

func TestCloseTimesOutOnPausedServer(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	s := zkserver.Start(t, 1)
	c, err := Dial(testCtx(t), urlFor(s, "/stalled"), &Options{Client: recipes.ClientOptions{CloseTimeout: 500 * time.Millisecond}})
	require.NoError(t, err)
	lock(t, c, "held")
	s.Pause(t, 0)
	require.ErrorIs(t, c.Close(), recipes.ErrUnavailable)
	require.Equal(t, 500*time.Millisecond, c.CloseTimeout()) // TestCloseIsBounded in recipes checks the duration
	s.Resume(t, 0)
}

// TestSessionSurvivesServerFailures pauses the session's server and then kills the leader. Each time, the session must
// move to another server within its TTL.
func TestSessionSurvivesServerFailures(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	s := zkserver.Start(t, 3)
	sess := newSession(t, s, "/members", 6*time.Second)
	q := lockQueue("held")
	own := enter(t, sess, q, nil)
	server := func() int { // the index of the connected server
		i := slices.Index(s.Addrs(), sess.zk.conn.lib.Server())
		require.NotEqual(t, -1, i, "connected to an unknown server")
		return i
	}
	// renewWhile renews the session as recipes does, and fails the test if no renewal succeeds for a whole TTL.
	// The bound is in real time, because ZooKeeper's elections and session expiry cannot be simulated.
	renewWhile := func(while func() bool) {
		t.Helper()
		for renewed := time.Now(); while(); {
			start := time.Now()
			ctx, cancel := context.WithTimeout(context.Background(), sess.TTL()/4)
			err := sess.Renew(ctx)
			cancel()
			if err == nil {
				renewed = start
			}
			require.Less(t, time.Since(renewed), sess.TTL(), "last error: %v", err)
			time.Sleep(sess.TTL() / 20) // the retry interval of recipes
		}
	}
	paused := server()
	s.Pause(t, paused)
	renewWhile(func() bool { return server() == paused })
	start := time.Now()
	renewWhile(func() bool { return time.Since(start) < time.Second })
	s.Resume(t, paused)

	s.Kill(t, s.Leader(t))
	start = time.Now()
	renewWhile(func() bool { return time.Since(start) < 3*time.Second })
	s.Run(t)
	require.NoError(t, leaveWithRetry(t, sess, own))
}

// TestRenewalAfterPauseReachesLeader renews a session that was idle for half its timeout, through a follower that
// crashes before it reports the renewal to the leader. The session must still last for a whole TTL.
// The bound is in real time, because ZooKeeper's elections and session expiry cannot be simulated.
func TestRenewalAfterPauseReachesLeader(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	s := zkserver.Start(t, 3, "tickTime=2000") // followers report to the leader once per second
	follower := (s.Leader(t) + 1) % 3
	link := linkTo(t, s.Addrs()[follower])
	const timeout = 6 * time.Second
	sess := newSessionAt(t, []string{link.Addr()}, "/paused", timeout)
	enter(t, sess, lockQueue("held"), nil)
	other := connect(t, []string{s.Addrs()[s.Leader(t)]}, quiet.TTL)
	children, _, gone, err := other.ChildrenW("/paused/lock/held")
	require.NoError(t, err)
	require.Len(t, children, 1)

	time.Sleep(timeout / 20) // let requests in flight arrive
	link.Stall(faultlink.Requests)
	time.Sleep(timeout / 2) // the pause
	link.Resume()
	var renewed time.Time
	require.NoError(t, retryUntilReply(testCtx(t), func() error {
		renewed = time.Now()
		return sess.Renew(testCtx(t))
	}))
	s.Kill(t, follower)
	<-gone
	require.GreaterOrEqual(t, time.Since(renewed), sess.TTL())
	s.Run(t) // the cleanup needs this server to close the session
}

// leaveWithRetry retries an interrupted Leave, as recipes does.
func leaveWithRetry(t *testing.T, sess *session, own driver.Entry) error {
	return retryUntilReply(testCtx(t), func() error { return sess.Leave(testCtx(t), own) })
}

// TestWatchResumes breaks the connection of a watch, and then expires its session.
func TestWatchResumes(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1)
	root := rootFor(t)
	link, conn, c, handshakes := openViaLink(t, s, root)
	other := dial(t, urlFor(s, root), nil)
	kept := lock(t, other, "kept")

	ctx, cancel := context.WithCancel(testCtx(t))
	changes := make(chan recipes.Change, 100)
	ended := make(chan error, 1)
	go func() {
		defer close(ended)
		for change, err := range c.Watch(ctx, recipes.Filter{}) {
			if err != nil {
				ended <- err
				return
			}
			changes <- change
		}
	}()
	next := func(kind recipes.ChangeKind, name string) recipes.Change {
		t.Helper()
		for {
			select {
			case change := <-changes:
				if change.Kind == kind && change.Object.Name == name {
					return change
				}
			case <-time.After(waitTimeout):
				t.Fatalf("no change %d of %q", kind, name)
			}
		}
	}
	next(recipes.ObjectChanged, "kept")
	next(recipes.WatchSynced, "")

	link.Stall(faultlink.Both)
	link.Cut()
	next(recipes.WatchLost, "")
	missed := lock(t, other, "missed")
	link.Resume()
	require.Len(t, next(recipes.ObjectChanged, "missed").Object.Entries, 1)

	session := conn.SessionID()
	h := <-handshakes
	for h.sessionID() != session {
		h = <-handshakes
	}
	link.Stall(faultlink.Requests)
	expire(t, s, h)
	link.Resume()
	eventually(t, "a new session", func() bool { id := conn.SessionID(); return id != 0 && id != session })
	require.NoError(t, missed.Unlock(testCtx(t)))
	for len(next(recipes.ObjectChanged, "missed").Object.Entries) > 0 {
		continue
	}
	require.NoError(t, kept.Unlock(testCtx(t)))
	for len(next(recipes.ObjectChanged, "kept").Object.Entries) > 0 {
		continue
	}
	cancel()
	require.NoError(t, <-ended)
}

// testSwapSurvivesSessionLoss ends the session after a register write is applied but before its reply arrives. The next
// session must find the write.
func testSwapSurvivesSessionLoss(t *testing.T, s *zkserver.Server) {
	link := linkTo(t, s.Addrs()[0])
	root := rootFor(t)
	c := dial(t, "zk://"+link.Addr()+root, &Options{DisconnectIsLoss: true})
	r, err := recipes.NewRegister[string](c, "kept")
	require.NoError(t, err)
	zero, err := r.Snapshot(testCtx(t))
	require.NoError(t, err)
	first, err := zero.Swap(testCtx(t), "first")
	require.NoError(t, err)
	admin := newSession(t, s, root, quiet.TTL)
	link.Stall(faultlink.Replies)
	outcome := make(chan error, 1)
	var second recipes.Snapshot[string]
	go func() {
		var err error
		second, err = first.Swap(testCtx(t), "second")
		outcome <- err
	}()
	scope := driver.Scope{Space: driver.SpaceRegister, Name: "kept"}
	eventually(t, "the write", func() bool {
		entries, err := admin.store.List(testCtx(t), scope)
		return err == nil && len(entries) == 1 && entries[0].Revision > first.Version
	})
	link.Cut()
	link.Resume()
	require.NoError(t, <-outcome)
	require.Equal(t, "second", second.Value)
	current, err := r.Snapshot(testCtx(t))
	require.NoError(t, err)
	require.Equal(t, second.Version, current.Version, "the value must be written once")
}

// testWatchResyncsAfterReconnect cuts a connection that recovers immediately. Events may have been missed, so the watch
// must resync each time.
func testWatchResyncsAfterReconnect(t *testing.T, s *zkserver.Server) {
	link := linkTo(t, s.Addrs()[0])
	c := dial(t, "zk://"+link.Addr()+rootFor(t), nil)
	hold := lock(t, c, "held")
	const cuts = 5
	var synced, lost int
	for change, err := range c.Watch(testCtx(t), recipes.Filter{}) {
		require.NoError(t, err)
		switch change.Kind {
		case recipes.WatchLost:
			lost++
		case recipes.WatchSynced:
			synced++
			link.Cut()
		}
		if synced > cuts {
			break
		}
	}
	require.GreaterOrEqual(t, lost, cuts)
	require.NoError(t, hold.Unlock(testCtx(t)))
}

// testAwaitRecoversFromMissedEvent installs watches that never fire, like those that miss an event during a disconnect.
func testAwaitRecoversFromMissedEvent(t *testing.T, s *zkserver.Server) {
	link := linkTo(t, s.Addrs()[0])
	root := rootFor(t)
	holder := newSession(t, s, root, quiet.TTL)
	entered := enter(t, holder, lockQueue("watched"), []byte("old"))
	updated, err := holder.Update(testCtx(t), entered, []byte("new"))
	require.NoError(t, err)

	waiter := newSessionAt(t, []string{link.Addr()}, root, quiet.TTL)
	key := watchKey{watchData, queueDir(root, "watched") + "/" + entered.ID}
	setDeadWatch := func(version uint64) {
		w := newWatch(key)
		w.stat = &gozk.Stat{Mzxid: int64(version)}
		close(w.ready)
		waiter.zk.watches.mu.Lock()
		defer waiter.zk.watches.mu.Unlock()
		waiter.zk.watches.active = map[watchKey]*watch{key: w}
	}
	setDeadWatch(entered.Version)
	require.NoError(t, waiter.Await(testCtx(t), updated), "Await must return on an outdated watch")
	ctx, cancel := context.WithTimeout(testCtx(t), 10*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, waiter.Await(ctx, updated), context.DeadlineExceeded, "the next Await must block")

	setDeadWatch(updated.Version)
	outcome := make(chan error, 1)
	go func() { outcome <- waiter.Await(testCtx(t), updated) }()
	link.Cut()
	require.NoError(t, <-outcome, "Await must return after a reconnect")
	require.NoError(t, leaveWithRetry(t, holder, updated))
}

// TestEnterLeavesDivergedServer enters queues through a server that has lost transactions, so it either omits the new
// node from listings or never replies. The session must switch servers without leaving a stray node.
func TestEnterLeavesDivergedServer(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	s := zkserver.Start(t, 3)
	root := rootFor(t)
	leader := s.Leader(t)
	victim := (leader + 1) % 3
	healthy := newSession(t, s, root, quiet.TTL)
	s.Kill(t, victim)
	q := lockQueue("hot")
	own := enter(t, healthy, q, nil)
	require.NoError(t, leaveWithRetry(t, healthy, own))
	s.LoseData(t, victim, leader)
	s.Run(t)
	for _, name := range []string{"hot", "never used before"} {
		checkEnterOnDivergedServer(t, s, healthy.store, victim, leader, lockQueue(name))
	}
}

func checkEnterOnDivergedServer(t *testing.T, s *zkserver.Server, healthy *store, victim, leader int, q driver.Queue) {
	root := healthy.opts.Root
	o, err := (&Options{Root: root, TTL: quiet.RealTimeTTL}).withDefaults(DefaultDialTTL)
	require.NoError(t, err)
	st := newStore(nil, []string{s.Addrs()[victim], s.Addrs()[leader]}, o)
	st.orderServers = slices.Clone
	connected, err := st.Connect(testCtx(t))
	require.NoError(t, err)
	sess := connected.(*session)
	defer func() {
		require.NoError(t, sess.Close(testCtx(t)))
		require.NoError(t, st.Close())
	}()
	require.Equal(t, s.Addrs()[victim], sess.zk.conn.lib.Server())
	_, err = sess.zk.stat(testCtx(t), root)
	require.ErrorIs(t, err, gozk.ErrNoNode, "the server must have lost the root")

	entered := enter(t, sess, q, nil)
	require.NotEqual(t, s.Addrs()[victim], sess.zk.conn.lib.Server())
	entries, err := healthy.List(testCtx(t), driver.Scope{Space: q.Space, Name: q.Name})
	require.NoError(t, err)
	require.Len(t, entries, 1, "no stray node may remain")
	require.Equal(t, entered.ID, entries[0].ID)
	require.NoError(t, leaveWithRetry(t, sess, entered))
}
