package record

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// TestRankingOfLargeHistory ranks so many holds that they are grouped. The holds after the cutoff must almost fill the
// budget.
func TestRankingOfLargeHistory(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const total, bytes, budget = 1_500_000, 120, 64 << 20
	for name, end := range map[string]func(n int64) int64{
		"Short":        func(n int64) int64 { return n },
		"SomeLong":     func(n int64) int64 { return n + total*(n%1000/999) },
		"Reversed":     func(n int64) int64 { return 2*total - n },
		"Simultaneous": func(int64) int64 { return total },
	} {
		r := ranking{budget: budget}
		var page []measuredHold
		for n := int64(total); n > 0; n-- {
			if page = append(page, measuredHold{key: key{n, n}, end: end(n), bytes: bytes}); len(page) == measurePageSize {
				r.add(page)
				page = page[:0]
				require.Less(t, len(r.groups), 2*rankGroups, name)
			}
		}
		r.cut()
		kept := 0
		for n := int64(total); n > 0; n-- {
			if (key{end(n), n}).compare(r.cutoff) > 0 {
				kept += bytes
			}
		}
		require.LessOrEqual(t, kept, budget, name)
		require.InEpsilon(t, budget, kept, 0.005, name)
	}
}
