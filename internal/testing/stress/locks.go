package stress

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// Locks runs many clients that use two locks in every mode while an operator breaks entries. It checks mutual
// exclusion, fencing token order, progress and leftovers.
func Locks(t *testing.T, store Store) {
	f := newFleet(t, store)
	// Drivers have fast paths both for long queues and for two clients that alternate.
	crowded, pair := newCheckedLock(t, "crowded"), newCheckedLock(t, "pair")
	var all []*lockWorker
	for i := range soak.Or(16, 32) {
		c := f.client()
		all = append(all, crowded.worker(c, f.random()))
		switch {
		case i < 2:
			all = append(all, pair.worker(c, f.random()))
		case i%8 == 2: // two entries in one session
			all = append(all, crowded.worker(c, f.random()))
		case i%8 == 3: // two goroutines that share the recipes
			shared := *all[len(all)-1]
			shared.random = f.random()
			all = append(all, &shared)
		}
	}
	operator := f.operator()
	var breaks, workers sync.WaitGroup
	stop := f.disturb(func(random *rand.Rand) {
		if seen, err := operator.Inspect(testwait.Context(t), crowded.name); err == nil && len(seen.Entries) > 0 {
			entry := seen.Entries[random.IntN(len(seen.Entries))]
			breaks.Go(func() { _ = operator.Break(testwait.Context(t), crowded.name, entry, "stress") }) // may be gone
		}
	})
	for _, w := range all {
		workers.Go(func() {
			for n := 0; f.continues(n, 20); n++ {
				w.cycle()
			}
		})
	}
	workers.Wait()
	stop()
	breaks.Wait()

	for _, l := range []*checkedLock{crowded, pair} {
		t.Log(l.name, l.grants)
		testwait.Eventually(t, "all entries to be removed while their sessions live", func() bool {
			o, err := operator.Inspect(testwait.Context(t), l.name)
			return err == nil && len(o.Entries) == 0
		})
	}
	require.Len(t, crowded.grants, 3, "every mode was granted")
}

type accessMode string

const (
	writeAccess  accessMode = "write"
	readAccess   accessMode = "read"
	permitAccess accessMode = "permit"

	permits = 3
)

// A checkedLock checks the holders of one lock. A holder counts until its context is canceled.
type checkedLock struct {
	t    *testing.T
	name string

	mu              sync.Mutex
	holders         map[*recipes.Hold]accessMode
	grants          map[accessMode]int
	lastGrant       time.Time
	largest, writer uint64 // the largest fencing token of any grant, and of an exclusive one
}

func newCheckedLock(t *testing.T, name string) *checkedLock {
	return &checkedLock{t: t, name: name, holders: map[*recipes.Hold]accessMode{}, grants: map[accessMode]int{}}
}

// granted checks a new hold. Tokens follow the order of the queue, so this checks FIFO order too.
func (l *checkedLock) granted(hold *recipes.Hold, mode accessMode) {
	l.set(hold, mode)
	l.mu.Lock()
	defer l.mu.Unlock()
	if hold.Context().Err() != nil {
		return
	}
	l.grants[mode]++
	l.lastGrant = time.Now()
	assert.Greater(l.t, hold.Token(), l.writer, "token for %s access after a writer", mode)
	if mode == writeAccess {
		assert.Greater(l.t, hold.Token(), l.largest, "token of a writer")
		l.writer = hold.Token()
	}
	l.largest = max(l.largest, hold.Token())
}

// set records the mode of a hold, and checks exclusion.
func (l *checkedLock) set(hold *recipes.Hold, mode accessMode) {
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
	assert.True(l.t, len(n) <= 1 && n[writeAccess] <= 1 && n[permitAccess] <= permits, "holders of %s: %v", l.name, n)
}

// A lockWorker is one client's use of a lock.
type lockWorker struct {
	*checkedLock
	random  *rand.Rand
	rw      *recipes.RWMutex
	methods []lockMethod
}

// A lockMethod is one way to acquire the lock.
type lockMethod struct {
	acquire func(context.Context) (*recipes.Hold, error)
	mode    accessMode
	changes int // how many upgrades and downgrades follow
}

func (l *checkedLock) worker(c *recipes.Client, random *rand.Rand) *lockWorker {
	mutex, err := c.Mutex(l.name, nil)
	require.NoError(l.t, err)
	rw, err := c.RWMutex(l.name, nil)
	require.NoError(l.t, err)
	semaphore, err := c.Semaphore(l.name, permits, nil)
	require.NoError(l.t, err)
	return &lockWorker{checkedLock: l, random: random, rw: rw, methods: []lockMethod{
		{mutex.Lock, writeAccess, 0}, {mutex.Lock, writeAccess, 0}, {mutex.Lock, writeAccess, 0}, {mutex.TryLock, writeAccess, 0},
		{rw.Lock, writeAccess, 1}, {rw.Lock, writeAccess, 2},
		{rw.RLock, readAccess, 0}, {rw.RLock, readAccess, 1}, {rw.RLock, readAccess, 3}, {rw.TryRLock, readAccess, 0},
		{semaphore.Lock, permitAccess, 0}, {semaphore.Lock, permitAccess, 0},
	}}
}

// call runs a request, and occasionally gives it a random timeout of less than short. Other requests may still time
// out on a busy machine, but only if other clients keep acquiring the lock.
func (w *lockWorker) call(short time.Duration, request func(context.Context) error) error {
	timeout := testwait.Timeout
	if w.random.IntN(6) == 0 {
		timeout = upTo(w.random, short)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err := request(ctx)
	if timeout == testwait.Timeout && ctx.Err() != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		assert.Less(w.t, time.Since(w.lastGrant), timeout/2, "no progress: %v", err)
	}
	return err
}

// cycle acquires the lock once, changes its mode, and releases it.
func (w *lockWorker) cycle() {
	chosen := w.methods[w.random.IntN(len(w.methods))]
	var hold *recipes.Hold
	if err := w.call(100*time.Millisecond, func(ctx context.Context) (err error) {
		hold, err = chosen.acquire(ctx)
		return err
	}); err != nil {
		return
	}
	mode := chosen.mode
	w.granted(hold, mode)
	work := func() { time.Sleep(upTo(w.random, 2*time.Millisecond)) }
	work()
	for range chosen.changes {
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
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	if err := hold.Unlock(ctx); err != nil {
		assert.ErrorIs(w.t, err, recipes.ErrLost)
	}
}
