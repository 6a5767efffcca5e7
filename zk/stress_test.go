package zk

import (
	"context"
	"maps"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/faultlink"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/soak"
	"github.com/lockctl/lockctl/internal/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

// TestStress has many clients use one lock in every mode while they time out, and lose connections
// and replies. It checks exclusion, token order, progress and leftovers. The soak runs longer, on an
// ensemble, with a random seed; STRESS_SEED repeats the choices of a run, though not its timing.
func TestStress(t *testing.T) {
	t.Parallel()
	seed := soak.Or(1, rand.Uint64())
	if text := os.Getenv("STRESS_SEED"); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		require.NoError(t, err)
	}
	t.Log("seed", seed)
	s, root := zkserver.Start(t, soak.Or(1, 3)), rootFor(t)
	locks := []*stressedLock{newStressedLock(t, "crowded"), newStressedLock(t, "pair")}
	links := make([]*faultlink.Link, soak.Or(12, 24))
	clients := make([]*recipes.Client, len(links))
	for i := range links {
		links[i] = linkTo(t, s.Addrs()[i%len(s.Addrs())])
		clients[i] = dial(t, "zk://"+links[i].Addr()+root, &Options{TTL: 40 * time.Second})
	}

	faults, stopFaults := context.WithCancel(context.Background())
	var injector, workers sync.WaitGroup
	injector.Go(func() { injectFaults(faults, links, rand.New(rand.NewPCG(seed, 0))) })
	for i, c := range clients {
		for j, l := range locks {
			if j > 0 && i > 1 {
				break // only two clients alternate at the second lock, so they watch their own nodes
			}
			w := l.worker(c, rand.New(rand.NewPCG(seed, uint64(1+i*len(locks)+j))))
			workers.Go(func() {
				for n := soak.Or(20, 150); n > 0 && !t.Failed(); n-- {
					w.turn()
				}
			})
		}
	}
	workers.Wait()
	stopFaults()
	injector.Wait()

	grants := map[accessMode]int{}
	for _, l := range locks {
		t.Log(l.name, l.grants)
		maps.Copy(grants, l.grants)
		eventually(t, "all entries to be removed while their sessions live", func() bool {
			o, err := clients[0].Inspect(within(t), l.name)
			return err == nil && len(o.Entries) == 0
		})
	}
	require.Len(t, grants, 3, "every mode was granted")
}

// injectFaults disturbs one link after another until the context is canceled.
func injectFaults(ctx context.Context, links []*faultlink.Link, random *rand.Rand) {
	for retry.Sleep(ctx, 150*time.Millisecond) == nil {
		link := links[random.IntN(len(links))]
		switch random.IntN(5) {
		case 0:
			link.Reset()
		case 1, 2:
			link.LoseReply()
		default:
			link.Stall([]faultlink.Direction{faultlink.Requests, faultlink.Replies}[random.IntN(2)])
			retry.Sleep(ctx, randomUpTo(random, 200*time.Millisecond))
			link.Resume()
		}
	}
}

func randomUpTo(random *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(d)))
}

type accessMode string

const (
	writeAccess  accessMode = "write"
	readAccess   accessMode = "read"
	permitAccess accessMode = "permit"

	stressPermits = 3
)

// A stressedLock checks the holders of one lock. A holder counts until its context is canceled.
type stressedLock struct {
	t    *testing.T
	name string

	mu              sync.Mutex
	holders         map[*recipes.Hold]accessMode
	grants          map[accessMode]int
	largest, writer uint64 // the largest fencing token of any grant, and of an exclusive one
}

func newStressedLock(t *testing.T, name string) *stressedLock {
	return &stressedLock{t: t, name: name, holders: map[*recipes.Hold]accessMode{}, grants: map[accessMode]int{}}
}

// granted checks a new hold. Tokens follow the order of the queue, so this checks FIFO order too.
func (l *stressedLock) granted(hold *recipes.Hold, mode accessMode) {
	l.set(hold, mode)
	l.mu.Lock()
	defer l.mu.Unlock()
	if hold.Context().Err() != nil {
		return
	}
	l.grants[mode]++
	assert.Greater(l.t, hold.Token(), l.writer, "token for %s access after a writer", mode)
	if mode == writeAccess {
		assert.Greater(l.t, hold.Token(), l.largest, "token of a writer")
		l.writer = hold.Token()
	}
	l.largest = max(l.largest, hold.Token())
}

// set records the mode of a hold, and checks exclusion.
func (l *stressedLock) set(hold *recipes.Hold, mode accessMode) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holders[hold] = mode
	n := map[accessMode]int{}
	for h, mode := range l.holders {
		if h.Context().Err() == nil {
			n[mode]++
		} else {
			delete(l.holders, h)
		}
	}
	assert.True(l.t, len(n) <= 1 && n[writeAccess] <= 1 && n[permitAccess] <= stressPermits, "holders of %s: %v", l.name, n)
}

// A stressWorker is one client's use of a lock.
type stressWorker struct {
	*stressedLock
	random *rand.Rand
	rw     *recipes.RWMutex
	ways   []stressWay
}

// A stressWay is one way to acquire the lock.
type stressWay struct {
	acquire func(context.Context) (*recipes.Hold, error)
	mode    accessMode
	changes int // how many upgrades and downgrades follow
}

func (l *stressedLock) worker(c *recipes.Client, random *rand.Rand) *stressWorker {
	mutex, err := c.Mutex(l.name, nil)
	require.NoError(l.t, err)
	rw, err := c.RWMutex(l.name, nil)
	require.NoError(l.t, err)
	semaphore, err := c.Semaphore(l.name, stressPermits, nil)
	require.NoError(l.t, err)
	return &stressWorker{stressedLock: l, random: random, rw: rw, ways: []stressWay{
		{mutex.Lock, writeAccess, 0}, {mutex.Lock, writeAccess, 0}, {mutex.Lock, writeAccess, 0}, {mutex.TryLock, writeAccess, 0},
		{rw.Lock, writeAccess, 1}, {rw.Lock, writeAccess, 2},
		{rw.RLock, readAccess, 0}, {rw.RLock, readAccess, 1}, {rw.RLock, readAccess, 3}, {rw.TryRLock, readAccess, 0},
		{semaphore.Lock, permitAccess, 0}, {semaphore.Lock, permitAccess, 0},
	}}
}

// call runs a request, and now and then gives it a timeout of less than short. A request without one must not hang.
func (w *stressWorker) call(short time.Duration, request func(context.Context) error) error {
	timeout := patience
	if w.random.IntN(6) == 0 {
		timeout = randomUpTo(w.random, short)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err := request(ctx)
	assert.False(w.t, timeout == patience && ctx.Err() != nil, "no progress: %v", err)
	return err
}

// turn acquires the lock once, changes its mode, and releases it.
func (w *stressWorker) turn() {
	way := w.ways[w.random.IntN(len(w.ways))]
	var hold *recipes.Hold
	if err := w.call(100*time.Millisecond, func(ctx context.Context) (err error) {
		hold, err = way.acquire(ctx)
		return err
	}); err != nil {
		return
	}
	mode := way.mode
	w.granted(hold, mode)
	work := func() { time.Sleep(randomUpTo(w.random, 2*time.Millisecond)) }
	work()
	for range way.changes {
		if mode == writeAccess {
			mode = readAccess // before the call, which may take effect even if it fails
			w.set(hold, mode)
			_ = w.call(time.Millisecond, func(ctx context.Context) error { return w.rw.Downgrade(ctx, hold) })
		} else if w.call(time.Millisecond, func(ctx context.Context) error { return w.rw.Upgrade(ctx, hold) }) == nil {
			mode = writeAccess
			w.set(hold, mode)
		}
		work()
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := hold.Unlock(ctx); err != nil {
		assert.ErrorIs(w.t, err, recipes.ErrLost)
	}
}
