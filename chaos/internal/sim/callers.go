package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes"
)

// The locks of the lock API's callers. The first has a long queue, and the second is often free.
const (
	busyLock  = history.FrozenPrefix + "busy"
	quietLock = history.FrozenPrefix + "quiet"
)

const (
	busyCallers, quietCallers = 14, 2

	pollTime  = 2 * time.Second // as in the lock API
	callerTTL = 3 * time.Second
	// minCallTimeout exceeds the time at the start of a call in which a release counts as earlier.
	minCallTimeout = 200 * time.Millisecond
)

// apiLoops returns what the workers run while they serve callers.
func apiLoops() []worker.Loop {
	return []worker.Loop{{Kind: history.Freezer, Name: history.FrozenPrefix}, {Kind: history.Mutex, Name: busyLock, Pause: 10 * time.Second}}
}

// A caller is a client of the lock API, for which the workers are the replicas. It sends each request to a random one, through a
// proxy that hides its disconnects.
type caller struct {
	*run
	name, lock string
	random     *rand.Rand
	requests   *sync.WaitGroup // those in progress, which the caller may have abandoned
}

// startCallers runs the callers until stop is called.
func (r *run) startCallers(random *rand.Rand) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	r.hasCallers.Store(true)
	for i := range busyCallers + quietCallers {
		c := &caller{r, fmt.Sprint("caller", i+1), busyLock, rand.New(rand.NewPCG(random.Uint64(), 0)), &running}
		pause := time.Second
		if i >= busyCallers {
			c.lock, pause = quietLock, 5*time.Second
		}
		running.Go(func() {
			for op := int64(1); retry.Sleep(ctx, upTo(c.random, pause)) == nil; op++ {
				c.useLock(ctx, op)
			}
		})
	}
	return func() {
		cancel()
		r.await("the callers", running.Wait)
	}
}

// useLock waits with a new ID, holds the lock if it gets it, and releases the ID.
func (c *caller) useLock(ctx context.Context, op int64) {
	id := fmt.Sprintf("%s-%d", c.name, op)
	opts := &recipes.DetachedOptions{ID: id, Owner: recipes.Owner{Program: "http", Label: c.name, PID: int(op)}} // for the observer
	e := history.Event{Proc: c.name, Op: op, Kind: history.Detached, Name: c.lock, Via: pick(c.random, history.ViaPoll, history.ViaPoll, history.ViaBlockingRequest)}
	record := func(typ history.EventType) {
		e.Type = typ
		c.log.Add(e)
	}
	record(history.Called)
	hold, err := c.wait(ctx, opts, e.Via == history.ViaPoll)
	if err != nil {
		e.Err, e.Abandoned = err.Error(), true
		record(history.Failed)
		c.release(id)
		return
	}
	e.Token, e.Reused, e.Until, e.TTL = hold.Key.Token(), hold.Reused, c.log.Now()+time.Until(hold.Expires), callerTTL
	record(history.Granted)
	time.Sleep(upTo(c.random, 300*time.Millisecond))
	record(history.Release)
	if !c.release(id) {
		e.Err = recipes.ErrLost.Error()
	}
	record(history.Released)
}

// wait repeats its request until it gets the lock or gives up. It pauses now and then, but not for so long that its waiter lapses.
func (c *caller) wait(ctx context.Context, opts *recipes.DetachedOptions, poll bool) (hold recipes.DetachedHold, err error) {
	until, leave := time.Now().Add(30*time.Second), time.Now().Add(pick(c.random, 0, 5*time.Second, time.Minute, time.Minute))
	for {
		w := &detach.Wait{Since: time.Now(), Until: until}
		if poll {
			w.Poll = time.Now().Add(pollTime)
		}
		hold, err = c.request(w, opts)
		if err == nil || time.Now().After(leave) || time.Now().After(until) || ctx.Err() != nil {
			return hold, err
		}
		time.Sleep(upTo(c.random, pick(c.random, 10*time.Millisecond, 10*time.Millisecond, 10*time.Millisecond, 3*time.Second)))
	}
}

var errNoResponse = errors.New("no response")

// request sends one request. If it times out, the replica continues.
func (c *caller) request(w *detach.Wait, opts *recipes.DetachedOptions) (recipes.DetachedHold, error) {
	p := c.replica()
	timeout := pick(c.random, minCallTimeout+upTo(c.random, time.Second), 3*time.Second, 3*time.Second)
	if c.lock == quietLock && c.random.IntN(3) == 0 { // a fault at a random time would rarely outlast both the request and the release
		after, stall := upTo(c.random, c.latency<<c.random.IntN(5)), timeout+upTo(c.random, 2*time.Second)
		c.requests.Go(func() {
			time.Sleep(after)
			p.disrupt(stallRequests, stall)
		})
	}
	var hold recipes.DetachedHold
	var err error
	responded := make(chan struct{})
	c.requests.Go(func() {
		defer close(responded)
		hold, err = p.worker.Client().AcquireDetached(detach.WithWait(context.Background(), w), c.lock, callerTTL, opts)
	})
	select {
	case <-responded:
		return hold, err
	case <-time.After(timeout):
		return recipes.DetachedHold{}, errNoResponse
	}
}

// release releases an ID, and reports whether that has ended a hold. It retries until it succeeds.
func (c *caller) release(id string) bool {
	var err error
	for start := c.log.Now(); c.log.Now()-start < stuckAfter; time.Sleep(pollInterval) {
		ctx, cancel := context.WithTimeout(detach.WithCaller(context.Background(), ""), 3*time.Second)
		var released []string
		released, _, err = c.replica().worker.Client().CancelDetached(ctx, id, c.lock)
		cancel()
		if err == nil {
			c.log.Add(history.Event{Type: history.Retired, Proc: c.name, Name: c.lock, ID: id, Since: start})
			return len(released) > 0
		}
	}
	c.log.violation("liveness", "%s cannot release the ID %q: %v", c.name, id, err)
	return false
}

func (c *caller) replica() *process { return c.processes[c.random.IntN(workers)].Load() }
