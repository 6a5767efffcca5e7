package itemindex

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A naiveIndex is the specification of an Index.
type naiveIndex struct {
	items  map[string]Version
	claims map[[2]string]bool // by item and session
}

// ready returns the IDs of the available items of the highest priority, in order, and the number of pending items.
func (m naiveIndex) ready(now time.Time) (ids []string, pending int) {
	for id, v := range m.items {
		if v.Dead {
			continue
		}
		pending++
		if !v.Due.After(now) && !m.claims[[2]string{id, "a"}] && !m.claims[[2]string{id, "b"}] {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b string) int {
		return cmp.Or(cmp.Compare(m.items[b].Priority, m.items[a].Priority), cmp.Compare(m.items[a].First, m.items[b].First))
	})
	if i := slices.IndexFunc(ids, func(id string) bool { return m.items[id].Priority < m.items[ids[0]].Priority }); i >= 0 {
		ids = ids[:i]
	}
	return ids, pending
}

func TestIndexMatchesNaiveModel(t *testing.T) {
	t.Parallel()
	for seed, size := range []int{3, 20, 400} {
		random, now := rand.New(rand.NewPCG(uint64(seed), 0)), time.Now()
		x, model := New(), naiveIndex{map[string]Version{}, map[[2]string]bool{}}
		stored := map[string]string{} // entry IDs by item
		for step := range uint64(6000) {
			id, session := fmt.Sprint(random.IntN(size)), []string{"a", "b"}[random.IntN(2)]
			switch op := random.IntN(2000); {
			case op < 900: // as on ZooKeeper, each write has a new entry
				v := Version{Priority: random.IntN(2), First: random.Uint64(), Attempts: random.IntN(3), Dead: random.IntN(10) == 0}
				if random.IntN(4) == 0 {
					v.Due = now.Add(time.Duration(random.IntN(20)) * time.Second)
				}
				v.EntryID, v.Revision = fmt.Sprint(step), step
				x.PutItem(id, v, true, now)
				if old, ok := stored[id]; ok {
					x.RemoveItem(id, old, now)
				}
				model.items[id], stored[id] = v, v.EntryID
			case op < 1100:
				x.RemoveItem(id, stored[id], now)
				delete(model.items, id)
			case op < 1250:
				x.PutClaim(id, session, session, now)
				model.claims[[2]string{id, session}] = true
			case op < 1800:
				x.RemoveClaim(id, session, now)
				delete(model.claims, [2]string{id, session})
			case op == 1800:
				x.ClearItems()
				clear(model.items)
			case op == 1801:
				x.ClearClaims(now)
				clear(model.claims)
			case op < 1900 && x.ready.Len() > 0:
				item := x.choose(session, now)
				require.Contains(t, x.head(maxSpread), item)
				x.markPicked(item, now)
				require.NotContains(t, x.head(size), item)
			default:
				now = now.Add(backlogSkipDuration) // no item is skipped for longer
				x.Advance(now)
				want, pending := model.ready(now)
				limit := 1 + random.IntN(maxSpread)
				var got []string
				for _, item := range x.head(limit) {
					got = append(got, item.id)
				}
				require.Equal(t, want[:min(limit, len(want))], got, "seed %d, step %d", seed, step)
				require.Equal(t, pending, x.pending)
				require.Len(t, model.claims, x.rivals.claims)
			}
		}
	}
}

// TestIndexCostIsLogarithmic counts the comparisons for picking and removing an item.
func TestIndexCostIsLogarithmic(t *testing.T) {
	t.Parallel()
	cost := func(size int) (comparisons int) {
		x, now := New(), time.Now()
		for _, i := range rand.New(rand.NewPCG(1, 0)).Perm(size) {
			x.PutItem(fmt.Sprint(i), Version{EntryID: "value", Revision: 1, First: uint64(i)}, false, now)
		}
		less := x.ready.less
		x.ready.less = func(a, b *indexedItem) bool { comparisons++; return less(a, b) }
		for i := range 200 {
			item := x.choose("a", now)
			require.Equal(t, fmt.Sprint(i), item.id, "a single worker takes the items in order")
			x.markPicked(item, now)
			x.RemoveItem(item.id, "value", now)
		}
		return comparisons
	}
	require.Less(t, cost(50_000), 2*cost(1000))
}
