package itemindex

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// A pickSimulation runs workers on a backlog in simulated time. Each worker's view lags behind the store.
type pickSimulation struct {
	work  []time.Duration // the mean time per item, by worker
	lag   time.Duration
	stop  int // the number of deliveries after which the first worker stops; 0 for never
	batch int // the number of consecutive items that share a position, if more than 1
}

// run returns the number of lost races per item, including those of the simultaneous start, and the longest time that
// an item remained first in the queue.
func (s pickSimulation) run(t *testing.T) (lost float64, longestFirst time.Duration) {
	const deliveries, size = 1500, 1800
	type worker struct {
		index   *Index
		session string
		busyTo  time.Time
		item    string
	}
	idOf := func(n int) string { return fmt.Sprintf("%04d", n) }
	random, now := rand.New(rand.NewPCG(1, 2)), time.Now()
	workers := make([]*worker, len(s.work))
	for i := range workers {
		workers[i] = &worker{index: New(), session: fmt.Sprintf("694d9b5f%08x", i)}
		for n := range size {
			workers[i].index.PutItem(idOf(n), Version{EntryID: "value", Revision: 1, First: uint64(n / max(s.batch, 1))}, false, now)
		}
	}
	events := map[int64][]func(){} // by millisecond
	publish := func(apply func(*Index)) {
		at := now.Add(s.lag).UnixMilli()
		for _, w := range workers {
			events[at] = append(events[at], func() { apply(w.index) })
		}
	}
	taken, first, firstSince := map[string]bool{}, 0, now
	for ; len(taken) < deliveries; now = now.Add(time.Millisecond) {
		for _, apply := range events[now.UnixMilli()] {
			apply()
		}
		for i, w := range workers {
			if w.busyTo.After(now) {
				continue
			}
			if id := w.item; id != "" {
				publish(func(x *Index) {
					x.RemoveClaim(id, w.session, now)
					x.RemoveItem(id, "value", now)
				})
			}
			w.item = ""
			if i == 0 && s.stop > 0 && len(taken) > s.stop {
				continue
			}
			w.index.Advance(now)
			item := w.index.choose(w.session, now)
			require.Contains(t, w.index.head(maxSpread), item)
			w.index.markPicked(item, now)
			if taken[item.id] {
				w.index.LostRace(now)
				lost, w.busyTo = lost+1, now.Add(2*time.Millisecond)
				continue
			}
			taken[item.id], w.item = true, item.id
			w.busyTo = now.Add(s.work[i]/2 + time.Duration(random.Int64N(int64(s.work[i]))))
			publish(func(x *Index) { x.PutClaim(item.id, w.session, w.session, now) })
		}
		for ; taken[idOf(first)]; first++ {
			longestFirst, firstSince = max(longestFirst, now.Sub(firstSince)), now
		}
	}
	return lost / deliveries, longestFirst
}

func TestBusyWorkersRarelyPickTheSameItem(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const ms = time.Millisecond
	workers := func(n int, work time.Duration) (all []time.Duration) {
		for range n {
			all = append(all, work)
		}
		return all
	}
	for name, tc := range map[string]struct {
		pickSimulation
		maxLost float64
	}{
		"no lag":          {pickSimulation{work: workers(8, 10*ms), lag: ms}, 0.1},
		"lag":             {pickSimulation{work: workers(8, 20*ms), lag: 50 * ms}, 0.2},
		"lag, fast work":  {pickSimulation{work: workers(8, 10*ms), lag: 50 * ms}, 0.35},
		"lag, batches":    {pickSimulation{work: workers(8, 20*ms), lag: 50 * ms, batch: 128}, 0.2},
		"long lag":        {pickSimulation{work: workers(8, 50*ms), lag: 150 * ms}, 0.45},
		"two workers":     {pickSimulation{work: workers(2, 5*ms), lag: 50 * ms}, 0.2},
		"many workers":    {pickSimulation{work: workers(40, 200*ms), lag: 50 * ms}, 0.4},
		"one slow worker": {pickSimulation{work: append(workers(4, 20*ms), time.Second), lag: 50 * ms}, 0.25},
		"a worker stops":  {pickSimulation{work: workers(4, 20*ms), lag: 50 * ms, stop: 300}, 0.25},
	} {
		t.Run(name, func(t *testing.T) {
			lost, longestFirst := tc.run(t)
			t.Logf("%.2f lost races per item; an item was first for at most %v", lost, longestFirst)
			require.LessOrEqual(t, lost, tc.maxLost)
			require.Less(t, longestFirst, 2*time.Second)
		})
	}
}

// TestSpreadWithoutSessions uses a watch that does not report the sessions of claims.
func TestSpreadWithoutSessions(t *testing.T) {
	t.Parallel()
	x, now := New(), time.Now()
	for n := range 10 {
		x.PutItem(fmt.Sprint(n), Version{EntryID: "value", Revision: 1, First: uint64(n)}, false, now)
	}
	x.markPicked(x.items["0"], now)
	x.PutClaim("0", "own", "", now)
	require.Equal(t, 1, x.rivals.spread("a", now), "a worker's own claims don't affect the order")
	x.PutClaim("1", "other", "", now)
	require.Equal(t, 3, x.rivals.spread("a", now))
	require.Equal(t, "2", x.head(1)[0].id)
	x.ClearClaims(now)
	require.Equal(t, 1, x.rivals.spread("a", now))
}
