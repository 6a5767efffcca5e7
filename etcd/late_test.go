package etcd_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A delayFixture is a client that starts on a link that can delay its requests, and then moves to another link.
type delayFixture struct {
	server     *etcdtest.Server
	slow, fast *faultlink.Link
	client     *clientv3.Client
	session    driver.Session
	queue      driver.Queue
}

// delayTimeout is the fixture's request timeout.
const delayTimeout = 2 * time.Second

func newDelayFixture(t *testing.T) *delayFixture {
	server := startSmallServer(t)
	w := &delayFixture{
		server: server, slow: newLink(t, server), fast: newLink(t, server),
		queue: driver.Queue{Space: driver.SpaceLock, Name: "job"},
	}
	w.client = newEtcdClient(t, w.slow.Addr())
	var err error
	w.session, err = etcd.NewStore(w.client, "/test", 5*time.Minute, delayTimeout).Connect(context.Background())
	require.NoError(t, err)
	return w
}

func (w *delayFixture) enter(t *testing.T) driver.Entry {
	t.Helper()
	own, _, err := w.session.Enter(context.Background(), w.queue, []byte("{}"))
	require.NoError(t, err)
	return own
}

// leave retries Leave until the outcome is known, as package recipes does.
func (w *delayFixture) leave(t *testing.T, own driver.Entry) {
	t.Helper()
	unsettled := false
	eventually(t, "the removal to be confirmed", func() bool {
		err := w.session.Leave(context.Background(), own)
		unsettled = unsettled || err != nil && !errors.Is(err, driver.ErrGone)
		return err == nil || unsettled && errors.Is(err, driver.ErrGone)
	})
}

// holdBack stalls the slow link while f sends a request, and moves the client to the fast link once the request is
// buffered. Later traffic, in particular the request's cancellation, is excluded from what deliver sends.
func (w *delayFixture) holdBack(t *testing.T, f func()) {
	t.Helper()
	w.slow.Stall(faultlink.Requests)
	w.awaitQuiet(t, false) // let acknowledgments of earlier replies drain
	w.slow.Mark()
	w.slow.DeliverMarked()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	w.awaitQuiet(t, true)
	w.slow.Mark()
	w.client.SetEndpoints(w.fast.Addr())
	<-done
}

// awaitQuiet waits until the slow link has buffered nothing new for a period well below the request timeout. If
// wantData is set, it also waits for the buffer to be non-empty.
func (w *delayFixture) awaitQuiet(t *testing.T, wantData bool) {
	t.Helper()
	last, since := w.slow.Buffered(), time.Now()
	eventually(t, "the link to be quiet", func() bool {
		if now := w.slow.Buffered(); now != last {
			last, since = now, time.Now()
		}
		return time.Since(since) > delayTimeout/10 && (!wantData || last > 0)
	})
}

// deliver sends the delayed request, and waits until the server has processed it.
func (w *delayFixture) deliver(t *testing.T) {
	t.Helper()
	requests := func() int { return w.server.Calls()["Txn"] + w.server.Calls()["DeleteRange"] }
	before, applied := requests(), w.server.Counts(t).Proposals
	w.slow.DeliverMarked()
	eventually(t, "the late request to arrive", func() bool { return requests() > before })
	eventually(t, "the late request to be processed", func() bool { return w.server.Counts(t).Proposals > applied })
	w.slow.Resume()
}

// TestLateEnterDoesNotRecreateReleasedEntry delivers an Enter after a retry has created the entry and the session has
// removed it.
func TestLateEnterDoesNotRecreateReleasedEntry(t *testing.T) {
	t.Parallel()
	w := newDelayFixture(t)
	var own driver.Entry
	w.holdBack(t, func() { own = w.enter(t) })
	require.Len(t, keys(t, w.server, "/test/lock/"), 1)
	w.leave(t, own)
	require.Empty(t, keys(t, w.server, "/test/lock/"))
	w.deliver(t)
	require.Empty(t, keys(t, w.server, "/test/lock/"), "the late request recreated the entry")

	next, ahead, err := w.session.Enter(context.Background(), w.queue, nil)
	require.NoError(t, err)
	require.Nil(t, ahead)
	w.leave(t, next)
	require.Len(t, keys(t, w.server, "/test/dedup/"), 1, "the session reuses its key")
	require.NoError(t, w.session.Close(context.Background()))
	require.Empty(t, keys(t, w.server, "/test/"), "the deduplication key is deleted with the session")
}

// TestLateEnterDoesNotRecreateBrokenEntry delivers an Enter after another client has removed the entry without the
// owner's knowledge.
func TestLateEnterDoesNotRecreateBrokenEntry(t *testing.T) {
	t.Parallel()
	w := newDelayFixture(t)
	var own driver.Entry
	w.holdBack(t, func() { own = w.enter(t) })
	_, err := w.server.Client(t).Delete(context.Background(), "/test/lock/job/"+own.ID)
	require.NoError(t, err)
	w.deliver(t)
	require.Empty(t, keys(t, w.server, "/test/lock/"), "the late request recreated the entry")
	require.ErrorIs(t, w.session.Leave(context.Background(), own), driver.ErrGone)
	require.NoError(t, w.session.Close(context.Background()))
}

// TestLateEnterIsRejectedWithoutSpace also checks that Leave works while etcd is out of space.
func TestLateEnterIsRejectedWithoutSpace(t *testing.T) {
	t.Parallel()
	w := newDelayFixture(t)
	var own driver.Entry
	w.holdBack(t, func() { own = w.enter(t) })
	fillQuota(t, w.server.Client(t))
	require.NoError(t, w.session.Leave(context.Background(), own))
	require.Empty(t, keys(t, w.server, "/test/lock/"))
	require.ErrorIs(t, w.session.Leave(context.Background(), own), driver.ErrGone)
	w.deliver(t)
	require.Empty(t, keys(t, w.server, "/test/lock/"), "the late request recreated the entry")
	require.NoError(t, w.session.Close(context.Background()))
}

func TestLateEnterIsRejectedAfterSessionEnds(t *testing.T) {
	t.Parallel()
	w := newDelayFixture(t)
	w.holdBack(t, func() { w.enter(t) })
	require.NoError(t, w.session.Close(context.Background()))
	require.Empty(t, keys(t, w.server, "/test/"))
	w.deliver(t)
	require.Empty(t, keys(t, w.server, "/test/"), "the late request recreated the entry")
}

func TestEnterRetryAfterLateReplyCreatesOneEntry(t *testing.T) {
	t.Parallel()
	w := newDelayFixture(t)
	first := w.enter(t)
	w.slow.Stall(faultlink.Replies)
	calls := w.server.Calls()["Txn"]
	moved := make(chan struct{})
	go func() {
		defer close(moved)
		for w.server.Calls()["Txn"] == calls {
			time.Sleep(time.Millisecond) // polling interval
		}
		w.client.SetEndpoints(w.fast.Addr())
	}()
	own, ahead, err := w.session.Enter(context.Background(), w.queue, []byte("{}"))
	<-moved
	require.NoError(t, err)
	require.NotNil(t, ahead)
	require.Equal(t, first.ID, ahead.ID)
	require.Greater(t, own.Revision, first.Revision)
	require.Len(t, keys(t, w.server, "/test/lock/"), 2)
	w.slow.Resume()
	w.leave(t, own)
	w.leave(t, first)
	require.NoError(t, w.session.Close(context.Background()))
	require.Empty(t, keys(t, w.server, "/test/"))
}

// TestLateLeaveDoesNotRemoveNewEntry delivers a Leave after the same session has entered the queue again.
func TestLateLeaveDoesNotRemoveNewEntry(t *testing.T) {
	t.Parallel()
	w := newDelayFixture(t)
	own := w.enter(t)
	w.holdBack(t, func() { w.leave(t, own) })
	again := w.enter(t)
	w.deliver(t)
	_, err := w.session.Ahead(context.Background(), again)
	require.NoError(t, err, "the new entry stays")
	require.Len(t, keys(t, w.server, "/test/lock/"), 1)
	require.NoError(t, w.session.Close(context.Background()))
}

func TestLateUpdateDoesNotOverwriteNewerValue(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	w := newDelayFixture(t)
	own := w.enter(t)
	w.holdBack(t, func() {
		_, err := w.session.Update(ctx, own, []byte(`"older"`))
		require.Error(t, err)
	})
	updated, err := w.session.Update(ctx, own, []byte(`"newer"`))
	require.NoError(t, err)
	require.Greater(t, updated.Version, own.Version)
	value := func() string {
		resp, err := w.client.Get(ctx, "/test/lock/job/"+own.ID)
		require.NoError(t, err)
		require.Len(t, resp.Kvs, 1)
		return string(resp.Kvs[0].Value)
	}
	w.deliver(t)
	require.Equal(t, `"newer"`, value())

	again, err := w.session.Update(ctx, own, []byte(`"newest"`)) // own has an outdated version
	require.NoError(t, err)
	require.Greater(t, again.Version, updated.Version)
	require.Equal(t, `"newest"`, value())
	w.leave(t, own)
	_, err = w.session.Update(ctx, own, []byte(`"late"`))
	require.ErrorIs(t, err, driver.ErrGone)
	require.NoError(t, w.session.Close(ctx))
}

// TestUpdateRewritesEqualValueToFenceLateRequest lets Update find its value already stored by a request whose reply was
// lost. It must write anyway, because a request to replace that version is still in flight.
func TestUpdateRewritesEqualValueToFenceLateRequest(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	server := etcdtest.Start(t)
	var sent int
	var late func() error
	client := newEtcdClient(t, server.Addr(), func(
		ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		if txn, ok := req.(*pb.TxnRequest); ok && string(txn.Success[0].GetRequestPut().GetValue()) == "shared" {
			if sent++; sent == 2 { // the first request only discovers the current version
				late = func() error { return invoke(context.Background(), method, req, &pb.TxnResponse{}, conn) }
				return errors.New("no reply")
			}
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	})
	session := connect(t, client)
	own, _ := enter(t, session)

	_, err := session.Update(ctx, own, []byte("exclusive")) // own keeps its version, as after a lost reply
	require.NoError(t, err)
	_, err = session.Update(ctx, own, []byte("shared"))
	require.Error(t, err)
	_, err = session.Update(ctx, own, []byte("exclusive"))
	require.NoError(t, err)
	require.NoError(t, late())
	resp, err := client.Get(ctx, "/test/lock/job/"+own.ID)
	require.NoError(t, err)
	require.Equal(t, "exclusive", string(resp.Kvs[0].Value))
}
