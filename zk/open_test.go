package zk

import (
	"context"
	"errors"
	"net"
	"strconv"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func awaitChildren(t *testing.T, conn *gozk.Conn, path string, want int) {
	t.Helper()
	eventually(t, strconv.Itoa(want)+" children", func() bool {
		children, _, err := conn.Children(path)
		return err == nil && len(children) == want
	})
}

// testOpenCloseKeepsUserSession checks that Close removes the client's nodes, but not the user's session or nodes.
func testOpenCloseKeepsUserSession(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	conn := connectTo(t, s)
	c, err := Open(testCtx(t), conn, &Options{Root: root, TTL: quiet.TTL})
	require.NoError(t, err)
	mine := create(t, conn, root+"-mine", nil, gozk.FlagEphemeral, gozk.WorldACL(gozk.PermAll))

	held := lock(t, c, "held")
	require.Equal(t, formatSessionID(conn.SessionID()), held.SessionID())
	waiter := locktest.Async(context.Background(), mutexOf(t, c, "held").Lock)
	awaitChildren(t, conn, root+"/lock/held", 2)
	session := conn.SessionID()
	require.NoError(t, c.Close())
	require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrClosed)
	require.ErrorIs(t, context.Cause(held.Context()), recipes.ErrClosed)

	require.Equal(t, session, conn.SessionID())
	exists, _, err := conn.Exists(mine)
	require.NoError(t, err)
	require.True(t, exists)
	children, _, err := conn.Children(root + "/lock/held")
	require.NoError(t, err)
	require.Empty(t, children)

	c, err = Open(testCtx(t), conn, &Options{Root: root, TTL: quiet.TTL}) // the connection is reusable
	require.NoError(t, err)
	require.NoError(t, lock(t, c, "held").Unlock(testCtx(t)))
	require.NoError(t, c.Close())
}

// testOpenFailsAfterConnCloses closes the user's connection before the client.
func testOpenFailsAfterConnCloses(t *testing.T, s *zkserver.Server) {
	conn := connectTo(t, s)
	c, err := Open(testCtx(t), conn, withLongTimeouts(&Options{Root: rootFor(t), TTL: quiet.TTL}))
	require.NoError(t, err)
	hold := lock(t, c, "held")
	conn.Close()
	testwait.Await(t, hold.Context().Done(), "the hold to be lost")
	require.ErrorIs(t, context.Cause(hold.Context()), recipes.ErrLost)
	require.ErrorIs(t, hold.Unlock(testCtx(t)), recipes.ErrLost)

	m := mutexOf(t, c, "held")
	_, err = m.Lock(testCtx(t))
	require.ErrorIs(t, err, recipes.ErrClosed)
	_, err = c.Objects(testCtx(t), recipes.Filter{})
	require.ErrorIs(t, err, recipes.ErrClosed)
	r, err := recipes.NewRegister[string](c, "value")
	require.NoError(t, err)
	_, err = r.CompareAndSwap(testCtx(t), 0, "new")
	require.ErrorIs(t, err, recipes.ErrClosed)
	for _, err = range c.Watch(testCtx(t), recipes.Filter{}) {
		continue // only the last error matters
	}
	require.ErrorIs(t, err, recipes.ErrClosed)
	require.NoError(t, c.Close())
}

// openViaLink opens a client on a user's connection that passes through a link. The channel receives each handshake.
func openViaLink(t *testing.T, s *zkserver.Server, root string) (*faultlink.Link, *gozk.Conn, *recipes.Client, <-chan handshake) {
	t.Helper()
	link := linkTo(t, s.Addrs()[0])
	handshakes := make(chan handshake, 100)
	observePackets(link, func(dir faultlink.Direction, first bool, body []byte) {
		if first && dir == faultlink.Replies {
			handshakes <- body
		}
	})
	conn := connect(t, []string{link.Addr()}, quiet.TTL)
	c, err := Open(testCtx(t), conn, &Options{Root: root, TTL: quiet.TTL})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return link, conn, c, handshakes
}

// openStore returns a store on a user's connection.
func openStore(t *testing.T, user *gozk.Conn, root string) *store {
	t.Helper()
	o, err := (&Options{Root: root, TTL: quiet.TTL}).withDefaults(DefaultOpenTTL)
	require.NoError(t, err)
	st := newStore(&conn{lib: user}, nil, o)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	return st
}

func testOpenRecoversFromExpiry(t *testing.T, s *zkserver.Server) {
	link, conn, c, handshakes := openViaLink(t, s, rootFor(t))
	hold := lock(t, c, "held")
	old := conn.SessionID()
	link.Stall(faultlink.Requests)
	expire(t, s, <-handshakes)
	link.Resume()
	testwait.Await(t, hold.Context().Done(), "the hold to be lost")
	again := lock(t, c, "held")
	require.NotEqual(t, old, conn.SessionID())
	require.Equal(t, formatSessionID(conn.SessionID()), again.SessionID())
	require.Greater(t, again.Token(), hold.Token())
	require.ErrorIs(t, hold.Unlock(testCtx(t)), recipes.ErrLost)
	require.NoError(t, again.Unlock(testCtx(t)))
}

// testOpenRemovesStrayNode expires a session while go-zookeeper has a create request queued. go-zookeeper sends it in
// the connection's next session, where the node would block the lock for as long as the connection lives.
func testOpenRemovesStrayNode(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	link, conn, c, handshakes := openViaLink(t, s, root)
	require.NoError(t, lock(t, c, "stray").Unlock(testCtx(t)))
	old := conn.SessionID()
	link.Stall(faultlink.Both)
	link.Cut()
	eventually(t, "the connection to be down", func() bool { return conn.State() != gozk.StateHasSession })
	waiter := locktest.Async(testCtx(t), mutexOf(t, c, "stray").Lock)
	expire(t, s, <-handshakes)
	link.Resume()
	hold := waiter.Granted(t)
	require.NotEqual(t, old, conn.SessionID())
	awaitChildren(t, conn, root+"/lock/stray", 1)
	require.NoError(t, hold.Unlock(testCtx(t)))
}

// testOpenCloseRemovesPendingEntry closes a client, and then a session, while the reply to a create is delayed. Unless
// Close removes the node, it remains for as long as the user's connection lives.
func testOpenCloseRemovesPendingEntry(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	link, conn, c, _ := openViaLink(t, s, root)
	admin := connectTo(t, s)
	dir := queueDir(root, "client")
	require.NoError(t, lock(t, c, "client").Unlock(testCtx(t))) // creates the queue's node
	m := mutexOf(t, c, "client")
	link.Stall(faultlink.Replies)
	locked, closed := make(chan error, 1), make(chan error, 1)
	attempt := locktest.Async(testCtx(t), m.Lock)
	awaitChildren(t, admin, dir, 1)
	go func() { closed <- c.Close() }()
	require.ErrorIs(t, attempt.Wait(t).Err, recipes.ErrClosed)
	link.Resume()
	require.NoError(t, <-closed)
	awaitChildren(t, admin, dir, 0)

	st := openStore(t, conn, root)
	sess, err := st.Connect(testCtx(t))
	require.NoError(t, err)
	q := lockQueue("client")
	link.Stall(faultlink.Replies)
	entering, stop := context.WithCancel(testCtx(t))
	go func() {
		_, _, err := sess.Enter(entering, q, nil)
		locked <- err
	}()
	awaitChildren(t, admin, dir, 1)
	go func() { closed <- sess.Close(testCtx(t)) }()
	canceled, cancel := context.WithCancel(testCtx(t))
	cancel()
	eventually(t, "the session to reject Enter", func() bool {
		require.Empty(t, closed, "Close returned during Enter")
		_, _, err := sess.Enter(canceled, q, nil)
		return errors.Is(err, driver.ErrSessionOver)
	})
	stop()
	require.ErrorIs(t, <-locked, context.Canceled)
	link.Resume()
	require.NoError(t, <-closed)
	awaitChildren(t, admin, dir, 0)
}

func testDisconnectIsLoss(t *testing.T, s *zkserver.Server) {
	link := linkTo(t, s.Addrs()[0])
	root := rootFor(t)
	keeps := dial(t, "zk://"+link.Addr()+root, nil)
	loses := dial(t, "zk://"+link.Addr()+root, &Options{DisconnectIsLoss: true})
	kept, lost := lock(t, keeps, "kept"), lock(t, loses, "lost")
	link.Cut()
	testwait.Await(t, lost.Context().Done(), "the hold to be lost")
	require.ErrorIs(t, context.Cause(lost.Context()), recipes.ErrLost)
	require.NoError(t, lock(t, keeps, "lost").Unlock(testCtx(t)), "the lost session must be ended, which frees its lock")
	require.NoError(t, kept.Context().Err())
	require.NoError(t, kept.Unlock(testCtx(t)))
}

// testOpenRechecksMissedWatch waits with a watch that misses a deletion, as can happen during a brief disconnect.
func testOpenRechecksMissedWatch(t *testing.T, s *zkserver.Server) {
	tier.RealTime(t)
	root := rootFor(t)
	st := openStore(t, connect(t, s.Addrs(), quiet.TTL), root)
	opened, err := st.Connect(testCtx(t))
	require.NoError(t, err)
	waiter, holder := opened.(*session), newSession(t, s, root, quiet.TTL)
	entered := enter(t, holder, lockQueue("held"), nil)
	dead := newWatch(watchKey{watchData, queueDir(root, "held") + "/" + entered.ID})
	dead.stat = &gozk.Stat{Mzxid: int64(entered.Version)}
	missed := entered
	missed.Handle = dead
	waited := make(chan error, 1)
	go func() { waited <- waiter.Await(testCtx(t), missed) }()
	require.NoError(t, leaveWithRetry(t, holder, entered))
	require.NoError(t, <-waited)
	require.NoError(t, waiter.Close(testCtx(t)))
}

func TestDialerAbandonsUnresponsiveServer(t *testing.T) {
	tier.RealTime(t)
	tier.Long(t)
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, silent.Close()) }()
	const timeout = time.Hour // without Dialer, the second attempt comes after more than six hours
	require.NoError(t, silent.(*net.TCPListener).SetDeadline(time.Now().Add(waitTimeout)))
	connect(t, []string{silent.Addr().String()}, timeout)
	for range 2 {
		conn, err := silent.Accept()
		require.NoError(t, err)
		defer conn.Close()
	}
}
