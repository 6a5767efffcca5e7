package etcd_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A ring is a set of sessions that contend continuously for the lock "job".
type ring struct {
	t     *testing.T
	ctx   context.Context
	queue []*contender
}

// A contender is a queue entry that waits in the background until it is first.
type contender struct {
	session driver.Session
	own     driver.Entry
	cancel  context.CancelFunc
	done    chan struct{} // closed when the entry is first or err is set
	err     error
}

func (c *contender) wait() error {
	<-c.done
	return c.err
}

func (c *contender) key() string { return "/test/lock/job/" + c.own.ID }

// newRing queues the given number of sessions. They take the fast handoff paths even on a slow machine.
func newRing(t *testing.T, server *etcdtest.Server, sessions int) *ring {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	r := &ring{t: t, ctx: ctx}
	for range sessions {
		store := etcd.NewStore(server.Client(t), "/test", quiet.TTL, quiet.Timeout)
		etcd.SetContentionWindow(store, time.Minute)
		etcd.SetNotifyDelay(store, 200*time.Millisecond)
		r.join(store)
	}
	t.Cleanup(cancel)
	return r
}

func (r *ring) join(store driver.Store) { r.enqueue(connectStore(r.t, store)) }

func (r *ring) enqueue(session driver.Session) {
	own, ahead := enter(r.t, session)
	ctx, cancel := context.WithCancel(r.ctx)
	c := &contender{session: session, own: own, cancel: cancel, done: make(chan struct{})}
	go func() { // exits when the entry is first or ctx is done
		defer close(c.done)
		for ahead != nil && c.err == nil {
			ahead, c.err = session.(driver.Advancer).Advance(ctx, own, *ahead)
		}
	}()
	r.queue = append(r.queue, c)
}

// rotate moves the first entry to the back of the queue n times, and waits until the next one is first.
func (r *ring) rotate(n int) {
	for range n {
		r.enqueue(r.leave().session)
	}
	require.NoError(r.t, r.queue[0].wait())
}

// leave checks that no other entry considers itself first, and then removes the first entry.
func (r *ring) leave() *contender {
	first := r.queue[0]
	require.NoError(r.t, first.wait())
	r.queue = r.queue[1:]
	for _, c := range r.queue {
		select {
		case <-c.done:
			require.Error(r.t, c.err, "%s and %s are both first", c.own.ID, first.own.ID)
		default:
		}
	}
	require.NoError(r.t, first.session.Leave(r.ctx, first.own))
	return first
}

// TestContendedHandoffCost checks that under continuous contention, a release wakes one session, through watches that
// already exist.
func TestContendedHandoffCost(t *testing.T) {
	t.Parallel()
	const turns = 40
	for name, want := range map[string]struct{ sessions, events, reads int }{
		// etcd may send a deletion event just before reads reflect the deletion, which costs a second read.
		"few":     {sessions: 6, events: turns, reads: 3 * turns / 2},
		"crowded": {sessions: 40, events: 2 * turns, reads: 4},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := etcdtest.Start(t)
			r := newRing(t, server, want.sessions)
			r.rotate(3 * want.sessions)
			before := server.Counts(t)
			r.rotate(turns)
			after := server.Counts(t)
			require.Equal(t, before.Calls["Watch"], after.Calls["Watch"], "watches")
			require.InDelta(t, want.events, after.Events-before.Events, 1, "events (one may be in flight)")
			require.LessOrEqual(t, after.Calls["Range"]-before.Calls["Range"], want.reads, "reads")
		})
	}
}

// TestHandoffSkipsRemovedSuccessors removes entries that are on the holder's list of successors.
func TestHandoffSkipsRemovedSuccessors(t *testing.T) {
	t.Parallel()
	const sessions = 12
	server := etcdtest.Start(t)
	client := server.Client(t)
	r := newRing(t, server, sessions)
	for _, position := range []int{1, 2, 3} {
		r.rotate(sessions)
		canceled := r.queue[position]
		canceled.cancel()
		require.ErrorIs(t, canceled.wait(), context.Canceled)
		require.NoError(t, canceled.session.Leave(r.ctx, canceled.own))
		r.queue = append(r.queue[:position], r.queue[position+1:]...)
		r.enqueue(canceled.session)

		r.rotate(sessions)
		removed := r.queue[position]
		_, err := client.Delete(r.ctx, removed.key())
		require.NoError(t, err)
		r.queue = append(r.queue[:position], r.queue[position+1:]...)
		r.rotate(position)
		require.ErrorIs(t, removed.wait(), driver.ErrGone)
		r.enqueue(removed.session)
	}
	r.rotate(sessions)
	first := r.queue[0]
	_, err := client.Delete(r.ctx, first.key())
	require.NoError(t, err)
	require.ErrorIs(t, first.session.Leave(r.ctx, first.own), driver.ErrGone)
	r.queue = r.queue[1:]
	r.rotate(sessions)
}

func TestLateNotificationDoesNotGrantRemovedEntry(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	r := newRing(t, server, 20)
	store := etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout)
	etcd.SetContentionWindow(store, 0)
	etcd.SetNotifyDelay(store, waitTimeout)
	r.join(store)
	r.rotate(19)
	late, ahead := r.queue[1], r.queue[0]
	_, err := client.Txn(r.ctx).Then(clientv3.OpDelete(ahead.key()), clientv3.OpDelete(late.key())).Commit()
	require.NoError(t, err)
	eventually(t, "the waiter to be notified", func() bool {
		put(t, client, "/test/session/"+late.own.Session, late.key()+" "+r.queue[2].own.ID, clientv3.WithIgnoreLease())
		select {
		case <-late.done:
			return true
		default:
			return false
		}
	})
	require.ErrorIs(t, late.err, driver.ErrGone)
}

// TestCrowdedQueueDrainsWithoutSpace covers releases that cannot write to their successors.
func TestCrowdedQueueDrainsWithoutSpace(t *testing.T) {
	t.Parallel()
	server := startSmallServer(t)
	r := newRing(t, server, 10)
	r.rotate(11)
	fillQuota(t, server.Client(t))
	for len(r.queue) > 0 {
		r.leave()
	}
	require.Empty(t, keys(t, server, "/test/lock/"))
}

// newClientWithWindow returns a client with the given contention window.
func newClientWithWindow(t *testing.T, etcdClient *clientv3.Client, window time.Duration) *recipes.Client {
	store := etcd.NewStore(etcdClient, "/test", quiet.TTL, quiet.Timeout)
	etcd.SetContentionWindow(store, window)
	return newClient(t, store, &recipes.ClientOptions{ConnectTimeout: waitTimeout, CloseTimeout: waitTimeout})
}

// TestTryLockIgnoresStaleTail leaves a tail key that names a removed entry.
func TestTryLockIgnoresStaleTail(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	r := newRing(t, server, 1)
	client := newClientWithWindow(t, server.Client(t), time.Minute)
	m := mutex(t, client, "job")
	waiter := lockAsync(r.ctx, m)
	suite.WaitForEntries(t, client, "job", 2)
	for range 20 {
		r.enqueue(r.queue[0].session)
	}
	r.leave()
	unlock(t, waiter.Granted(t))
	for _, c := range r.queue {
		c.cancel()
		<-c.done
		require.NoError(t, c.session.Leave(r.ctx, c.own))
	}
	put(t, server.Client(t), "/test/tail/lock/job", r.queue[len(r.queue)-1].own.ID)
	unlock(t, locktest.Lock(t, m.TryLock))
}

// TestCrowdedQueueStaysExclusiveUnderFaults lets contenders time out or lose their connections at random. Some never
// notify a successor, like older lockctl versions.
func TestCrowdedQueueStaysExclusiveUnderFaults(t *testing.T) {
	t.Parallel()
	const clients = 24
	turns, seed := int64(soak.Or(600, 2000)), rand.Uint64()
	t.Log("seed", seed)
	server := etcdtest.Start(t)
	observer := newClientWithWindow(t, server.Client(t), 0)
	var holders, taken atomic.Int64
	var token atomic.Uint64
	var all sync.WaitGroup
	for i := range clients {
		window := time.Minute
		if i%8 == 0 {
			window = 0
		}
		link := newLink(t, server.Addr())
		client := newClientWithWindow(t, newEtcdClient(t, link.Addr()), window)
		m, random := mutex(t, client, "job"), rand.New(rand.NewPCG(seed, uint64(i)))
		work := func(ctx context.Context, hold *recipes.Hold) error {
			defer holders.Add(-1)
			assert.EqualValues(t, 1, holders.Add(1), "holders")
			assert.Less(t, token.Swap(hold.Token()), hold.Token())
			taken.Add(1)
			lock, err := observer.Inspect(context.WithoutCancel(ctx), "job")
			if err == nil {
				assert.Equal(t, hold.SessionID(), lock.Entries[0].Session, "the holder is first in the queue")
			}
			return err
		}
		all.Go(func() {
			for taken.Load() < turns && !t.Failed() {
				limit := waitTimeout
				delay, reset := time.Duration(random.Int64N(int64(100*time.Millisecond))), time.NewTimer(waitTimeout)
				switch random.IntN(10) {
				case 0, 1:
					limit = delay
				case 2:
					reset = time.AfterFunc(delay, link.Reset)
				}
				ctx, cancel := context.WithTimeout(context.Background(), limit)
				if err := m.Do(ctx, work); limit == waitTimeout || !errors.Is(err, context.DeadlineExceeded) {
					assert.NoError(t, err)
				}
				cancel()
				reset.Stop()
			}
		})
	}
	all.Wait()
}
