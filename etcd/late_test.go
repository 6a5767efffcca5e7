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
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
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
	f := &delayFixture{
		server: server, slow: newLink(t, server.Addr()), fast: newLink(t, server.Addr()),
		queue: driver.Queue{Space: driver.SpaceLock, Name: "job"},
	}
	f.client = newEtcdClient(t, f.slow.Addr())
	var err error
	f.session, err = etcd.NewStore(f.client, "/test", quiet.TTL, delayTimeout).Connect(context.Background())
	require.NoError(t, err)
	return f
}

func (f *delayFixture) enter(t *testing.T) driver.Entry {
	t.Helper()
	own, _, err := f.session.Enter(context.Background(), f.queue, []byte("{}"))
	require.NoError(t, err)
	return own
}

// leave retries Leave until the outcome is known, as package recipes does.
func (f *delayFixture) leave(t *testing.T, own driver.Entry) {
	t.Helper()
	unsettled := false
	eventually(t, "the removal to be confirmed", func() bool {
		err := f.session.Leave(context.Background(), own)
		unsettled = unsettled || err != nil && !errors.Is(err, driver.ErrGone)
		return err == nil || unsettled && errors.Is(err, driver.ErrGone)
	})
}

// delayRequest stalls the slow link while send makes a request, and moves the client to the fast link once the request is
// buffered. Later traffic, in particular the request's cancellation, is excluded from what deliver sends.
func (f *delayFixture) delayRequest(t *testing.T, send func()) {
	t.Helper()
	f.slow.Stall(faultlink.Requests)
	f.awaitQuiet(t, false) // let acknowledgments of earlier replies drain
	f.slow.Mark()
	f.slow.DeliverMarked()
	done := make(chan struct{})
	go func() {
		defer close(done)
		send()
	}()
	f.awaitQuiet(t, true)
	f.slow.Mark()
	f.client.SetEndpoints(f.fast.Addr())
	<-done
}

// awaitQuiet waits until the slow link has buffered nothing new for a period well below the request timeout. If
// wantData is set, it also waits for the buffer to be non-empty.
func (f *delayFixture) awaitQuiet(t *testing.T, wantData bool) {
	t.Helper()
	last, since := f.slow.Buffered(), time.Now()
	eventually(t, "the link to be quiet", func() bool {
		if now := f.slow.Buffered(); now != last {
			last, since = now, time.Now()
		}
		return time.Since(since) > delayTimeout/10 && (!wantData || last > 0)
	})
}

// deliver sends the delayed request, and waits until the server has processed it.
func (f *delayFixture) deliver(t *testing.T) {
	t.Helper()
	requests := func() int { return f.server.Calls()["Txn"] + f.server.Calls()["DeleteRange"] }
	before, applied := requests(), f.server.Counts(t).Proposals
	f.slow.DeliverMarked()
	eventually(t, "the late request to arrive", func() bool { return requests() > before })
	eventually(t, "the late request to be processed", func() bool { return f.server.Counts(t).Proposals > applied })
	f.slow.Resume()
}

// TestLateEnterDoesNotRecreateReleasedEntry delivers an Enter after a retry has created the entry and the session has
// removed it.
func TestLateEnterDoesNotRecreateReleasedEntry(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := newDelayFixture(t)
	var own driver.Entry
	f.delayRequest(t, func() { own = f.enter(t) })
	require.Len(t, keys(t, f.server, "/test/lock/"), 1)
	f.leave(t, own)
	require.Empty(t, keys(t, f.server, "/test/lock/"))
	f.deliver(t)
	require.Empty(t, keys(t, f.server, "/test/lock/"), "the late request recreated the entry")

	next, ahead, err := f.session.Enter(context.Background(), f.queue, nil)
	require.NoError(t, err)
	require.Nil(t, ahead)
	f.leave(t, next)
	require.Len(t, keys(t, f.server, "/test/session/"+f.session.ID()+"."), 1, "the session reuses its key")
	require.NoError(t, f.session.Close(context.Background()))
	require.Empty(t, keys(t, f.server, "/test/"), "the deduplication key is deleted with the session")
}

// TestLateEnterDoesNotRecreateBrokenEntry delivers an Enter after another client has removed the entry without the
// owner's knowledge.
func TestLateEnterDoesNotRecreateBrokenEntry(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := newDelayFixture(t)
	var own driver.Entry
	f.delayRequest(t, func() { own = f.enter(t) })
	_, err := f.server.Client(t).Delete(context.Background(), "/test/lock/job/"+own.ID)
	require.NoError(t, err)
	f.deliver(t)
	require.Empty(t, keys(t, f.server, "/test/lock/"), "the late request recreated the entry")
	require.ErrorIs(t, f.session.Leave(context.Background(), own), driver.ErrGone)
	require.NoError(t, f.session.Close(context.Background()))
}

// TestLateEnterIsRejectedWithoutSpace also checks that Leave works while etcd is out of space.
func TestLateEnterIsRejectedWithoutSpace(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := newDelayFixture(t)
	var own driver.Entry
	f.delayRequest(t, func() { own = f.enter(t) })
	fillQuota(t, f.server.Client(t))
	require.NoError(t, f.session.Leave(context.Background(), own))
	require.Empty(t, keys(t, f.server, "/test/lock/"))
	require.ErrorIs(t, f.session.Leave(context.Background(), own), driver.ErrGone)
	f.deliver(t)
	require.Empty(t, keys(t, f.server, "/test/lock/"), "the late request recreated the entry")
	require.NoError(t, f.session.Close(context.Background()))
}

func TestLateEnterIsRejectedAfterSessionEnds(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := newDelayFixture(t)
	f.delayRequest(t, func() { f.enter(t) })
	require.NoError(t, f.session.Close(context.Background()))
	require.Empty(t, keys(t, f.server, "/test/"))
	f.deliver(t)
	require.Empty(t, keys(t, f.server, "/test/"), "the late request recreated the entry")
}

func TestEnterRetryAfterLateReplyCreatesOneEntry(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := newDelayFixture(t)
	first := f.enter(t)
	f.slow.Stall(faultlink.Replies)
	calls := f.server.Calls()["Txn"]
	moved := make(chan struct{})
	go func() {
		defer close(moved)
		for f.server.Calls()["Txn"] == calls {
			time.Sleep(time.Millisecond) // polling interval
		}
		f.client.SetEndpoints(f.fast.Addr())
	}()
	own, ahead, err := f.session.Enter(context.Background(), f.queue, []byte("{}"))
	<-moved
	require.NoError(t, err)
	require.NotNil(t, ahead)
	require.Equal(t, first.ID, ahead.ID)
	require.Greater(t, own.Revision, first.Revision)
	require.Len(t, keys(t, f.server, "/test/lock/"), 2)
	f.slow.Resume()
	f.leave(t, own)
	f.leave(t, first)
	require.NoError(t, f.session.Close(context.Background()))
	require.Empty(t, keys(t, f.server, "/test/"))
}

// TestLateLeaveDoesNotRemoveNewEntry delivers a Leave after the same session has entered the queue again.
func TestLateLeaveDoesNotRemoveNewEntry(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := newDelayFixture(t)
	own := f.enter(t)
	f.delayRequest(t, func() { f.leave(t, own) })
	again := f.enter(t)
	f.deliver(t)
	_, err := f.session.Ahead(context.Background(), again)
	require.NoError(t, err, "the new entry stays")
	require.Len(t, keys(t, f.server, "/test/lock/"), 1)
	require.NoError(t, f.session.Close(context.Background()))
}

func TestLateUpdateDoesNotOverwriteNewerValue(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	ctx := context.Background()
	f := newDelayFixture(t)
	own := f.enter(t)
	f.delayRequest(t, func() {
		_, err := f.session.Update(ctx, own, []byte(`"older"`))
		require.Error(t, err)
	})
	updated, err := f.session.Update(ctx, own, []byte(`"newer"`))
	require.NoError(t, err)
	require.Greater(t, updated.Version, own.Version)
	value := func() string {
		resp, err := f.client.Get(ctx, "/test/lock/job/"+own.ID)
		require.NoError(t, err)
		require.Len(t, resp.Kvs, 1)
		return string(resp.Kvs[0].Value)
	}
	f.deliver(t)
	require.Equal(t, `"newer"`, value())

	again, err := f.session.Update(ctx, own, []byte(`"newest"`)) // own has an outdated version
	require.NoError(t, err)
	require.Greater(t, again.Version, updated.Version)
	require.Equal(t, `"newest"`, value())
	f.leave(t, own)
	_, err = f.session.Update(ctx, own, []byte(`"late"`))
	require.ErrorIs(t, err, driver.ErrGone)
	require.NoError(t, f.session.Close(ctx))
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
			sent++
			if sent == 2 { // the first request only discovers the current version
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
