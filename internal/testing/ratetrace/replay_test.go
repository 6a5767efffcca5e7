package ratetrace

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var limits = []Limit{{Tokens: 10, Per: time.Second, Burst: 10}, {Tokens: 10, Per: time.Second}}

func instant(at time.Duration, n int64, ok bool) Result {
	return Result{Request{At: at, N: n}, at, at, ok}
}

func TestOvershootFindsExcess(t *testing.T) {
	for _, l := range limits {
		require.Zero(t, Overshoot([]Result{instant(0, 10, true), instant(0, 5, false), instant(time.Second, 10, true)}, l))
		require.InDelta(t, 3, Overshoot([]Result{instant(0, 10, true), instant(0, 3, true)}, l), 1e-9)
	}
}

func TestFalseRefusalsIgnoresJustifiedOnes(t *testing.T) {
	for _, l := range limits {
		late := instant(2*time.Second, 1, false)
		require.Equal(t, []Result{late}, FalseRefusals([]Result{instant(0, 10, true), instant(time.Millisecond, 1, false), late}, l))
	}
}

func TestTracesStayWithinTheirLimit(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	for _, l := range limits {
		for range 20 {
			var results []Result
			for _, r := range RandomShape(rnd, l).Generate(rnd, l, 100, time.Hour) {
				results = append(results, instant(r.At, r.N, true))
			}
			require.Len(t, results, 100)
			require.Less(t, Overshoot(results, l), 1e-6)
		}
	}
}
