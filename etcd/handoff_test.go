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
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A ring is sessions that take turns at the lock job.
type ring struct {
	t     *testing.T
	ctx   context.Context
	queue []*turn
}

// A turn is an entry that waits until it is the first.
type turn struct {
	by     driver.Session
	own    driver.Entry
	giveUp context.CancelFunc
	done   chan struct{} // closed when it is the first, or err is set
	err    error
}

func (u *turn) wait() error {
	<-u.done
	return u.err
}

func (u *turn) key() string { return "/test/lock/job/" + u.own.ID }

// newRing has sessions line up, however busy the machine is as ones that take turns.
func newRing(t *testing.T, server *etcdtest.Server, sessions int) *ring {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	r := &ring{t: t, ctx: ctx}
	for range sessions {
		store := etcd.NewStore(server.Client(t), "/test", patience, patience)
		etcd.TakeTurnsWithin(store, time.Minute)
		etcd.HearWithin(store, 200*time.Millisecond)
		r.join(store)
	}
	t.Cleanup(cancel)
	return r
}

func (r *ring) join(store driver.Store) {
	sess, err := store.Connect(r.ctx)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { require.NoError(r.t, sess.Close(context.Background())) })
	r.lineUp(sess)
}

func (r *ring) lineUp(by driver.Session) {
	own, ahead := enter(r.t, by)
	ctx, cancel := context.WithCancel(r.ctx)
	u := &turn{by: by, own: own, giveUp: cancel, done: make(chan struct{})}
	go func() { // ends when it is first, or with the context
		defer close(u.done)
		for ahead != nil && u.err == nil {
			ahead, u.err = by.(driver.Advancer).Advance(ctx, own, *ahead)
		}
	}()
	r.queue = append(r.queue, u)
}

// take has so many leave when they are the first, and line up again. It returns when the next one is the first.
func (r *ring) take(turns int) {
	for range turns {
		r.lineUp(r.leave().by)
	}
	require.NoError(r.t, r.queue[0].wait())
}

// leave has the first one leave. Until then all others wait.
func (r *ring) leave() *turn {
	first := r.queue[0]
	require.NoError(r.t, first.wait())
	r.queue = r.queue[1:]
	for _, u := range r.queue {
		select {
		case <-u.done:
			require.Error(r.t, u.err, "%s is the first beside %s", u.own.ID, first.own.ID)
		default:
		}
	}
	require.NoError(r.t, first.by.Leave(r.ctx, first.own))
	return first
}

// TestCostOfTurns has sessions take turns at a lock: once they do, a release wakes one of them, by watches that it
// has already.
func TestCostOfTurns(t *testing.T) {
	t.Parallel()
	const turns = 40
	for name, want := range map[string]struct{ sessions, events, reads int }{
		// A server may tell of a removal a moment before it shows it. Who reads in that moment reads again.
		"few":     {sessions: 6, events: turns, reads: 3 * turns / 2},
		"crowded": {sessions: 40, events: 2 * turns, reads: 4},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := etcdtest.Start(t)
			r := newRing(t, server, want.sessions)
			r.take(3 * want.sessions)
			before := server.Counts(t)
			r.take(turns)
			after := server.Counts(t)
			require.Equal(t, before.Calls["Watch"], after.Calls["Watch"], "watches")
			require.InDelta(t, want.events, after.Events-before.Events, 1, "events, of which one may be on its way")
			require.LessOrEqual(t, after.Calls["Range"]-before.Calls["Range"], want.reads, "reads")
		})
	}
}

// TestSuccessorIsGone has entries go that the first one knows as its successors.
func TestSuccessorIsGone(t *testing.T) {
	t.Parallel()
	const sessions = 12
	server := etcdtest.Start(t)
	client := server.Client(t)
	r := newRing(t, server, sessions)
	for _, place := range []int{1, 2, 3} {
		r.take(sessions)
		gaveUp := r.queue[place]
		gaveUp.giveUp()
		require.ErrorIs(t, gaveUp.wait(), context.Canceled)
		require.NoError(t, gaveUp.by.Leave(r.ctx, gaveUp.own))
		r.queue = append(r.queue[:place], r.queue[place+1:]...)
		r.lineUp(gaveUp.by)

		r.take(sessions)
		removed := r.queue[place]
		_, err := client.Delete(r.ctx, removed.key())
		require.NoError(t, err)
		r.queue = append(r.queue[:place], r.queue[place+1:]...)
		r.take(place)
		require.ErrorIs(t, removed.wait(), driver.ErrGone)
		r.lineUp(removed.by)
	}
	r.take(sessions)
	first := r.queue[0]
	_, err := client.Delete(r.ctx, first.key())
	require.NoError(t, err)
	require.ErrorIs(t, first.by.Leave(r.ctx, first.own), driver.ErrGone)
	r.queue = r.queue[1:]
	r.take(sessions)
}

// TestToldLate has an entry that has waited for long hear that it is the first, when it is gone by now.
func TestToldLate(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	r := newRing(t, server, 20)
	store := etcd.NewStore(client, "/test", patience, patience)
	etcd.TakeTurnsWithin(store, 0)
	etcd.HearWithin(store, patience)
	r.join(store)
	r.take(19)
	late, ahead := r.queue[1], r.queue[0]
	_, err := client.Txn(r.ctx).Then(clientv3.OpDelete(ahead.key()), clientv3.OpDelete(late.key())).Commit()
	require.NoError(t, err)
	eventually(t, "it to hear", func() bool {
		_, err := client.Put(r.ctx, "/test/session/"+late.own.Session, late.key()+" "+r.queue[2].own.ID, clientv3.WithIgnoreLease())
		require.NoError(t, err)
		select {
		case <-late.done:
			return true
		default:
			return false
		}
	})
	require.ErrorIs(t, late.err, driver.ErrGone)
}

// TestTurnsWithoutSpace has a crowded queue drain although nothing can be written to successors.
func TestTurnsWithoutSpace(t *testing.T) {
	t.Parallel()
	o := etcdtest.Options()
	o.Quota = 4 << 20
	server := etcdtest.StartWith(t, o)
	r := newRing(t, server, 10)
	r.take(11)
	fill(t, server.Client(t))
	for len(r.queue) > 0 {
		r.leave()
	}
	require.Empty(t, keys(t, server, "/test/lock/"))
}

// clientWithin makes a client whose turns may take so long.
func clientWithin(t *testing.T, over *clientv3.Client, turnTime time.Duration) *recipes.Client {
	store := etcd.NewStore(over, "/test", patience, patience)
	etcd.TakeTurnsWithin(store, turnTime)
	client, err := recipes.NewClient(store, &recipes.ClientOptions{ConnectTimeout: patience, CloseTimeout: patience})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client
}

// TestTryLockAfterACrowd has the tail name an entry that is gone.
func TestTryLockAfterACrowd(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	r := newRing(t, server, 1)
	client := clientWithin(t, server.Client(t), time.Minute)
	m := mutex(t, client, "job")
	waiter := lockAside(r.ctx, m)
	queued(t, client, 2)
	for range 20 {
		r.lineUp(r.queue[0].by)
	}
	r.leave()
	unlock(t, waiter.Granted(t))
	for _, u := range r.queue {
		u.giveUp()
		<-u.done
		require.NoError(t, u.by.Leave(r.ctx, u.own))
	}
	require.Len(t, keys(t, server, "/test/tail/"), 1)
	hold, err := m.TryLock(r.ctx)
	require.NoError(t, err)
	unlock(t, hold)
}

// TestCrowdThatGivesUp has many take turns, of which some give up at any moment or lose their connections, and some tell no
// successor, as earlier versions don't.
func TestCrowdThatGivesUp(t *testing.T) {
	t.Parallel()
	const clients = 24
	turns, seed := int64(soak.Or(600, 2000)), rand.Uint64()
	t.Log("seed", seed)
	server := etcdtest.Start(t)
	witness := clientWithin(t, server.Client(t), 0)
	var holders, taken atomic.Int64
	var token atomic.Uint64
	var all sync.WaitGroup
	for i := range clients {
		turnTime := time.Minute
		if i%8 == 0 {
			turnTime = 0
		}
		link := newLink(t, server)
		over, err := clientv3.New(clientv3.Config{Endpoints: []string{link.Addr()}, Logger: zap.NewNop()})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, over.Close()) })
		client := clientWithin(t, over, turnTime)
		m, random := mutex(t, client, "job"), rand.New(rand.NewPCG(seed, uint64(i)))
		work := func(ctx context.Context, hold *recipes.Hold) error {
			defer holders.Add(-1)
			assert.EqualValues(t, 1, holders.Add(1), "holders")
			assert.Less(t, token.Swap(hold.Token()), hold.Token())
			taken.Add(1)
			lock, err := witness.Inspect(context.WithoutCancel(ctx), "job")
			if err == nil {
				assert.Equal(t, hold.SessionID(), lock.Entries[0].Session, "the first")
			}
			return err
		}
		all.Go(func() {
			for taken.Load() < turns && !t.Failed() {
				limit := patience
				soon, reset := time.Duration(random.Int64N(int64(100*time.Millisecond))), time.NewTimer(patience)
				switch random.IntN(10) {
				case 0, 1:
					limit = soon
				case 2:
					reset = time.AfterFunc(soon, link.Reset)
				}
				ctx, cancel := context.WithTimeout(context.Background(), limit)
				if err := m.Do(ctx, work); limit == patience || !errors.Is(err, context.DeadlineExceeded) {
					assert.NoError(t, err)
				}
				cancel()
				reset.Stop()
			}
		})
	}
	all.Wait()
}
