package mirror

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

// TestListMatchesSortedSlice covers lists on both sides of indexThreshold.
func TestListMatchesSortedSlice(t *testing.T) {
	type entry = version[int]
	for _, ids := range []int{3, 4 * indexThreshold} {
		random := rand.New(rand.NewPCG(1, 0))
		var list List[entry, versionKeyer[int]]
		var want, shared, wantShared []entry
		for step := range 3000 {
			n := random.IntN(ids)
			e := entry{id: fmt.Sprint(n), revision: uint64(n + ids*random.IntN(2)), value: step}
			hasID := func(other entry) bool { return other.id == e.id }
			want = slices.DeleteFunc(want, hasID)
			if random.IntN(3) == 0 {
				list.Remove(e.id)
			} else {
				list.Put(e)
				want = append(want, e)
				slices.SortFunc(want, func(a, b entry) int { return cmp.Compare(a.revision, b.revision) })
			}
			require.True(t, slices.Equal(want, list.Entries()), "step %d: got %v, want %v", step, list.Entries(), want)
			require.Equal(t, slices.IndexFunc(want, hasID), list.Find(e.id))
			require.True(t, slices.Equal(wantShared, shared), "step %d changed a shared slice", step)
			if step%5 == 0 {
				shared, wantShared = list.Share(), slices.Clone(want)
			}
		}
	}
}

func TestRegisterReportsLatestRevision(t *testing.T) {
	var r Register[string]
	r.Remove("unknown")
	r.Put(driver.Entry{ID: "b", Revision: 2}, "new")
	r.Put(driver.Entry{ID: "a", Revision: 1}, "old")
	require.Equal(t, "new", r.Latest())
	r.Remove("a")
	require.False(t, r.Empty())
	r.Remove("b")
	require.True(t, r.Empty())
	require.Empty(t, r.Latest())
}
