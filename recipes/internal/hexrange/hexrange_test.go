package hexrange

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func counter(total int) CountFunc {
	hashes := make([]Prefix, total)
	for i := range hashes {
		hashes[i] = Prefix(fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i))))
	}
	slices.Sort(hashes)
	return func(p Prefix, _ int) (int, error) {
		from, _ := slices.BinarySearch(hashes, p)
		to, _ := slices.BinarySearch(hashes, p+"g")
		return to - from, nil
	}
}

func TestPagesCoverEachHashOnce(t *testing.T) {
	for _, total := range []int{0, 1, 99, 100, 1600, 25_000} {
		count, seen, share := counter(total), 0, 0.0
		for p, first := Prefix(""), true; first || p != ""; p, first = p.Next(), false {
			p, _ = p.Narrow(100, count)
			n, _ := count(p, 0)
			require.Less(t, n, 100)
			require.True(t, p.Valid())
			seen, share = seen+n, share+p.Share()
		}
		require.Equal(t, total, seen)
		require.InDelta(t, 1, share, 1e-9)
	}
}

func TestEstimate(t *testing.T) {
	for _, total := range []int{0, 3000, 100_000} {
		count := counter(total)
		for range 1000 {
			likely, bound, _ := Estimate(total, count)
			require.InDelta(t, total, likely, float64(total)/4+5000)
			require.GreaterOrEqual(t, bound, total)
			require.Less(t, bound, total*3/2+20_000)
		}
	}
}
