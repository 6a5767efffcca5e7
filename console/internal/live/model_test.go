package live_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/livetest"
	"github.com/lockctl/lockctl/recipes"
)

// existing returns the names of the existing objects and the model's totals.
func existing(h *livetest.Fixture) (names []string, totals live.Totals) {
	h.View(func(tx live.Tx) {
		found, _ := tx.Find(live.NewFilter("", "", "", live.ByName), math.MaxInt)
		names, totals = livetest.Names(found), tx.Totals("")
	})
	return names, totals
}

func heldCount(h *livetest.Fixture) int {
	_, totals := existing(h)
	return totals.Held
}

func TestChangeLogEvictsReleasedLocks(t *testing.T) {
	t.Parallel()
	h := livetest.New(t)
	h.Hold("kept", "1")
	early := h.Revision()
	for i := range 3 * live.MaxRemoved {
		name := fmt.Sprint("passing-", i)
		h.Hold(name, "1")
		h.Hold(name)
	}
	require.Equal(t, []int{live.MaxRemoved + 1, live.MaxRemoved + 1, live.MaxRemoved}, h.LogSizes())

	require.True(t, h.Delta(early).Full, "evicted changes can't be replayed")
	names, _ := existing(h)
	require.Equal(t, []string{"kept"}, names)
	late := h.Revision()
	h.Hold("kept")
	require.False(t, h.Delta(late).Full)
}

func TestRedundantUpdatesCreateNoRevision(t *testing.T) {
	t.Parallel()
	h := livetest.New(t)
	h.Hold("a", "1")
	before := h.Revision()
	h.Hold("a", "1")
	h.Hold("never")
	h.Synced()
	require.Equal(t, before, h.Revision())
}

func TestNewWatchRemovesMissingObjects(t *testing.T) {
	t.Parallel()
	h := livetest.New(t)
	h.Hold("a", "1")
	h.Hold("b", "1")
	h.Lost(errors.New("denied"))
	h.BeginListing()
	h.Hold("b", "1")
	h.Synced()
	names, _ := existing(h)
	require.Equal(t, []string{"b"}, names)
	require.Equal(t, 1, heldCount(h))
}

func TestOnlyFullyObservedHoldsAreRecorded(t *testing.T) {
	t.Parallel()
	h := livetest.New(t)
	holds := func() live.Holds {
		return h.Object("etcd", recipes.Object{Kind: recipes.KindMutex, Name: "a"}).Activity.Holds
	}
	wait := func(d time.Duration) { h.Clock = h.Clock.Add(d) }

	h.HoldSince(livetest.Noon.Add(-time.Hour), "a", "1", "2") // it was held before the watch began
	wait(time.Hour)
	h.Hold("a", "2")
	require.Zero(t, holds().Count, "the start of the hold was not observed")
	wait(3 * time.Second)
	h.Hold("a", "3", "4")
	require.Equal(t, []time.Duration{3 * time.Second}, holds().Recent)
	wait(time.Second)
	h.Hold("a")
	require.Equal(t, []time.Duration{3 * time.Second, time.Second}, holds().Recent)

	wait(time.Second)
	h.Hold("a", "5")
	require.Equal(t, 2, holds().Count, "the statistics should survive while the lock is free")
	h.Lost(errors.New("unreachable"))
	wait(time.Minute)
	h.Hold("a", "6")
	h.Synced()
	require.Equal(t, 2, holds().Count, "the end of the hold was not observed")
}

func TestConcurrentHoldsAreRecordedSeparately(t *testing.T) {
	t.Parallel()
	h := livetest.New(t)
	lock := recipes.Object{Kind: recipes.KindSemaphore, Name: "pool"}
	join := func(id string) {
		lock.Entries = append(slices.Clone(lock.Entries), recipes.Entry{ID: id, Kind: recipes.KindSemaphore, Since: livetest.Noon.Add(-time.Hour)})
		lock.HoldingSince = append(slices.Clone(lock.HoldingSince), h.Clock)
		lock.Holding++
	}
	leave := func(i int) {
		lock.Entries = slices.Delete(slices.Clone(lock.Entries), i, i+1)
		lock.HoldingSince = slices.Delete(slices.Clone(lock.HoldingSince), i, i+1)
		lock.Holding--
	}
	for i, change := range []func(){
		func() { join("a") }, func() { join("b") }, func() { join("c") }, func() { leave(1) }, func() { leave(0) }, func() { leave(0) },
	} {
		h.Clock = livetest.Noon.Add(time.Duration(i*i) * time.Second)
		change()
		h.Apply(lock)
		require.LessOrEqual(t, heldCount(h), 1, "a semaphore counts as one lock")
	}
	holds := h.Object("etcd", lock).Activity.Holds
	require.Equal(t, []time.Duration{8 * time.Second, 16 * time.Second, 21 * time.Second}, holds.Recent)
}

// TestListingsStaySorted changes locks at random, and compares each window with the result of sorting from scratch.
func TestListingsStaySorted(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	h := livetest.New(t)
	h.Linger = time.Hour
	read := func(w *live.Window) (v live.Viewport) {
		h.View(func(tx live.Tx) { v = tx.Read(w) })
		return v
	}
	var windows []*live.Window
	for _, sort := range []string{"name", "-name", "held", "-queue", "holder", "kind"} {
		column, reverse := strings.CutPrefix(sort, "-")
		for _, text := range []string{"", "a", "a1", "prog-2", "stale", "nothing"} {
			w := h.NewWindow()
			w.SetRange(live.Range{Filter: live.NewFilter(text, "", "", live.Order{Column: column, Reverse: reverse}), Count: 500}, false)
			read(w)
			windows = append(windows, w)
		}
	}
	for range 300 {
		h.Clock = h.Clock.Add(time.Second)
		h.Hold(fmt.Sprint("a", random.IntN(20)), []string{"1", "2", "3"}[:random.IntN(4)]...)
		if random.IntN(50) == 0 {
			h.Lost(errors.New("gone"))
			h.Synced()
		}
	}
	for _, w := range windows {
		got, want := read(w), h.Sorted(w.Filter())
		require.Equal(t, livetest.Names(want), livetest.Names(got.Rows), "%+v", w.Filter())
		require.Len(t, slices.DeleteFunc(want, func(s *live.Snapshot) bool { return s.Object.Gone() }), got.Found)
		w.Close()
	}
	require.Equal(t, 1, h.Stats().Listings, "unused listings should be released")
}

// BenchmarkFilter measures one keystroke in the filter, with 50,000 objects that were added in random order.
func BenchmarkFilter(b *testing.B) {
	h := livetest.New(b)
	for _, i := range rand.Perm(50_000) {
		h.Hold(fmt.Sprint("billing/account-", i), "1")
	}
	for _, text := range []string{"b", "t-2", "nothing"} {
		b.Run(text, func(b *testing.B) {
			for b.Loop() {
				h.View(func(tx live.Tx) { tx.Find(live.NewFilter(text, "", "", live.ByName), 100) })
			}
		})
	}
}
