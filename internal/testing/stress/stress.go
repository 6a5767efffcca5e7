// Package stress contains randomized tests for coordination stores. Many clients use a lock or a work queue on a real
// server while they time out and lose connections and replies.
//
// CI runs them briefly with a fixed seed, and "make soak" for longer with a random one. STRESS_SEED
// repeats the choices of a run, though not its timing.
package stress

import (
	"context"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
)

// A Store describes the running backend under test.
type Store struct {
	// Addrs are the addresses of its servers.
	Addrs []string
	// Open creates client number i, which connects only to addr, and closes it when the test ends. The client's TTL
	// and BreakGrace must be long enough never to elapse, even on a busy machine.
	Open func(t *testing.T, i int, addr string) *recipes.Client
	// Disturb, if set, injects a store-specific fault, such as a compaction.
	Disturb func()
}

// A fleet holds the clients of one test, each behind a fault-injecting link.
type fleet struct {
	t       *testing.T
	store   Store
	seed    uint64
	links   []*faultlink.Link
	streams uint64
	started time.Time // when fault injection started
}

func newFleet(t *testing.T, store Store) *fleet {
	f := &fleet{t: t, store: store, seed: soak.Or(1, rand.Uint64())}
	if text := os.Getenv("STRESS_SEED"); text != "" {
		var err error
		f.seed, err = strconv.ParseUint(text, 10, 64)
		require.NoError(t, err)
	}
	t.Log("seed", f.seed)
	return f
}

// soakTime is how long the clients keep working in a soak test.
const soakTime = 45 * time.Second

// continues reports whether a client that has completed the given number of iterations should run another.
func (f *fleet) continues(iterations, minIterations int) bool {
	return !f.t.Failed() && (iterations < minIterations || soak.On() && time.Since(f.started) < soakTime)
}

// random returns a new source, which depends only on the seed and the order of calls.
func (f *fleet) random() *rand.Rand {
	f.streams++
	return rand.New(rand.NewPCG(f.seed, f.streams))
}

// client creates a client that is subject to faults.
func (f *fleet) client() *recipes.Client {
	i := len(f.links)
	link, err := faultlink.New(f.store.Addrs[i%len(f.store.Addrs)])
	require.NoError(f.t, err)
	f.t.Cleanup(link.Close)
	f.links = append(f.links, link)
	return f.store.Open(f.t, i, link.Addr())
}

// operator creates a client that connects directly, without faults.
func (f *fleet) operator() *recipes.Client { return f.store.Open(f.t, 1, f.store.Addrs[0]) }

// disturb injects random faults, including the test's own, until stop is called.
func (f *fleet) disturb(own func(*rand.Rand)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	random := f.random()
	f.started = time.Now()
	var injector sync.WaitGroup
	injector.Go(func() {
		for retry.Sleep(ctx, 100*time.Millisecond) == nil {
			link := f.links[random.IntN(len(f.links))]
			switch random.IntN(8) {
			case 0:
				link.Reset()
			case 1, 2:
				link.LoseReply()
			case 3, 4:
				link.Stall([]faultlink.Direction{faultlink.Requests, faultlink.Replies}[random.IntN(2)])
				retry.Sleep(ctx, upTo(random, 200*time.Millisecond))
				link.Resume()
			case 5, 6:
				own(random)
			default:
				if f.store.Disturb != nil {
					f.store.Disturb()
				}
			}
		}
	})
	return func() {
		cancel()
		injector.Wait()
	}
}

func upTo(random *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(d)))
}
