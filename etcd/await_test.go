package etcd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

// connect opens a driver session that is closed when the test ends.
func connect(t testing.TB, client *clientv3.Client) driver.Session {
	t.Helper()
	return connectStore(t, etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout))
}

// connectStore is like connect, for a store with other settings.
func connectStore(t testing.TB, store driver.Store) driver.Session {
	t.Helper()
	sess, err := store.Connect(context.Background())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, sess.Close(context.Background())) })
	quiet.CheckTTL(t, sess.TTL())
	return sess
}

func enter(t testing.TB, sess driver.Session) (driver.Entry, *driver.Entry) {
	t.Helper()
	own, ahead, err := sess.Enter(context.Background(), driver.Queue{Space: driver.SpaceLock, Name: "job"}, []byte("{}"))
	require.NoError(t, err)
	return own, ahead
}

// TestAwaitReturnsIfEntryIsAlreadyGone also covers an entry whose key has been created again.
func TestAwaitReturnsIfEntryIsAlreadyGone(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	ctx := testwait.Context(t)
	a, b := connect(t, client), connect(t, client)
	first, _ := enter(t, a)
	_, ahead := enter(t, b)
	require.Equal(t, first.ID, ahead.ID)
	require.NoError(t, a.Leave(ctx, first))
	require.NoError(t, b.Await(ctx, *ahead))

	put(t, client, "/test/lock/job/"+first.ID, "foreign")
	require.NoError(t, b.Await(ctx, *ahead), "a recreated key is a different entry")
}

// TestCanceledAwaitLeaksNoWatch cancels Await at many different moments.
func TestCanceledAwaitLeaksNoWatch(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	a, b := connect(t, client), connect(t, client)
	first, _ := enter(t, a)
	_, ahead := enter(t, b)
	const rounds = 300
	for i := range rounds {
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(i)*10*time.Microsecond)
		require.ErrorIs(t, b.Await(ctx, *ahead), context.DeadlineExceeded)
		cancel()
	}
	eventually(t, "all watches except the sessions' own to be canceled", func() bool {
		calls := server.Calls()
		return calls["Watch"] == calls["WatchCancel"]+2
	})
	calls := server.Calls()
	require.Greater(t, calls["Watch"], rounds/10, "watches created")
	events := server.Counts(t).Events
	require.NoError(t, a.Leave(context.Background(), first))
	require.NoError(t, b.Await(context.Background(), *ahead))
	require.Equal(t, events, server.Counts(t).Events, "canceled watches must receive no events")
}

// A staleTokenStream rejects every new watch, as a server does once the stream's auth token has expired.
type staleTokenStream struct{ grpc.ServerStream }

func (r staleTokenStream) RecvMsg(m any) error {
	for {
		if err := r.ServerStream.RecvMsg(m); err != nil {
			return err
		}
		if m.(*pb.WatchRequest).GetCreateRequest() == nil {
			return nil
		}
		refusal := &pb.WatchResponse{
			Header: &pb.ResponseHeader{}, WatchId: clientv3.InvalidWatchID, Created: true, Canceled: true,
			CancelReason: rpctypes.ErrGRPCInvalidAuthToken.Error(),
		}
		if err := r.SendMsg(refusal); err != nil {
			return err
		}
	}
}

// TestSessionWatchMovesOffStaleStream rejects the watch on the session's key. The session must still detect a revoked
// lease, through a new stream.
func TestSessionWatchMovesOffStaleStream(t *testing.T) {
	t.Parallel()
	moved := make(chan struct{}, 10)
	o := etcdtest.Options()
	o.GRPC = []grpc.ServerOption{grpc.ChainStreamInterceptor(func(
		srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler,
	) error {
		switch number := metadata.ValueFromIncomingContext(stream.Context(), "lockctl-stream"); {
		case len(number) == 0:
		case number[0] == "0":
			stream = staleTokenStream{stream}
		default:
			moved <- struct{}{}
		}
		return handle(srv, stream)
	})}
	server := etcdtest.StartWith(t, o)
	client := server.Client(t)
	sess := connect(t, client)
	enter(t, sess)
	testwait.Await(t, moved, "another stream")
	revoke(t, client, sess.ID())
	testwait.Await(t, sess.Done(), "the session to end")
}

func TestAwaitReturnsWhenSessionCloses(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	a := connect(t, client)
	b, err := etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout).Connect(context.Background())
	require.NoError(t, err)
	enter(t, a)
	_, ahead := enter(t, b)
	waited := make(chan error, 1)
	before := server.Calls()["Watch"]
	go func() { waited <- b.Await(context.Background(), *ahead) }()
	eventually(t, "the watch", func() bool { return server.Calls()["Watch"] > before })
	require.NoError(t, b.Close(context.Background()))
	require.Error(t, <-waited)
	require.Error(t, b.Await(context.Background(), *ahead), "Await after Close")
}

func TestErrorsDistinguishRemovedEntryFromEndedSession(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	ctx := context.Background()
	sess := connect(t, client)
	own, _ := enter(t, sess)
	_, err := client.Delete(ctx, "/test/lock/job/"+own.ID)
	require.NoError(t, err)
	require.ErrorIs(t, sess.Leave(ctx, own), driver.ErrGone)
	_, err = sess.Ahead(ctx, own)
	require.ErrorIs(t, err, driver.ErrGone)

	own, _ = enter(t, sess)
	revoke(t, client, sess.ID())
	require.ErrorIs(t, sess.Leave(ctx, own), driver.ErrSessionOver)
	_, err = sess.Ahead(ctx, own)
	require.ErrorIs(t, err, driver.ErrSessionOver)
	require.ErrorIs(t, sess.Renew(ctx), driver.ErrSessionOver)
	_, _, err = sess.Enter(ctx, own.Queue, nil)
	require.ErrorIs(t, err, driver.ErrSessionOver)
	testwait.Await(t, sess.Done(), "the session to detect that its lease was revoked")
}

// TestEnterReturnsImmediatePredecessor lets two sessions enter a queue repeatedly, and leave from the front, the back
// and the middle. Enter must find the predecessor regardless of which session owns it.
func TestEnterReturnsImmediatePredecessor(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	client := etcdtest.Start(t).Client(t)
	sessions := []driver.Session{connect(t, client), connect(t, client)}
	type position struct {
		by    driver.Session
		entry driver.Entry
	}
	var queue []position
	for i := range 60 {
		session := sessions[i/7%2]
		own, ahead := enter(t, session)
		if len(queue) == 0 {
			require.Nil(t, ahead)
		} else {
			require.NotNil(t, ahead, "entry %d", i)
			require.Equal(t, queue[len(queue)-1].entry.ID, ahead.ID)
		}
		queue = append(queue, position{session, own})
		if i%20 == 19 { // empty the queue
			for _, p := range queue {
				require.NoError(t, p.by.Leave(ctx, p.entry))
			}
			queue = nil
			continue
		}
		for range i % 3 {
			at := i * 5 % len(queue)
			p := queue[at]
			require.NoError(t, p.by.Leave(ctx, p.entry))
			if err := p.by.Leave(ctx, p.entry); err != nil { // leave twice
				require.ErrorIs(t, err, driver.ErrGone)
			}
			queue = append(queue[:at], queue[at+1:]...)
			if len(queue) == 0 {
				break
			}
		}
	}
}
