package assign

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// unowned returns an assignment in which no shard has an owner.
func unowned(shards int) []int { return slices.Repeat([]int{NoOwner}, shards) }

// TestRebalanceVectors checks results that an independent program computed. They must never change, because members
// of all versions must agree on the assignment.
func TestRebalanceVectors(t *testing.T) {
	ten := unowned(10)
	Rebalance(ten, hosts(10))
	require.Equal(t, []int{8, 4, 3, 6, 1, 7, 2, 9, 5, 0}, ten)
	weighted := unowned(24)
	candidates := hosts(4)
	candidates[1].weight = 3
	Rebalance(weighted, candidates)
	require.Equal(t, []int{1, 1, 3, 1, 0, 3, 2, 1, 1, 0, 1, 1, 0, 0, 3, 1, 1, 2, 1, 3, 2, 1, 2, 1}, weighted)
	joined := slices.Clone(weighted)
	joined[5] = NoOwner
	Rebalance(joined, append(candidates, NewCandidate("jobs", "host-4", 2)))
	require.Equal(t, []int{1, 4, 3, 1, 0, 4, 2, 1, 4, 4, 1, 1, 0, 0, 3, 4, 1, 2, 1, 3, 2, 1, 4, 1}, joined)
}

// TestRebalanceIsEvenAndMinimal adds, removes and reweights members at random. After each change, the shares must
// be as even as possible, with the fewest possible moves.
func TestRebalanceIsEvenAndMinimal(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		owners := unowned(1 + rnd.IntN(200))
		candidates := hosts(1 + rnd.IntN(30))
		Rebalance(owners, candidates)
		for joins := range 20 {
			switch gone := rnd.IntN(len(candidates)); {
			case rnd.IntN(5) == 0:
				candidates[gone].weight = 1 + rnd.IntN(5)
			case rnd.IntN(2) == 0 && len(candidates) > 1:
				candidates = slices.Delete(candidates, gone, gone+1)
				for shard, owner := range owners {
					switch {
					case owner == gone:
						owners[shard] = NoOwner
					case owner > gone:
						owners[shard]--
					}
				}
			default:
				candidates = append(candidates, NewCandidate("jobs", fmt.Sprint("new-", joins), 1))
			}
			before := slices.Clone(owners)
			Rebalance(owners, candidates)
			least := minMoves(t, before, owners, candidates)
			require.Equal(t, least, differences(before, owners), "%d shards, %d members", len(owners), len(candidates))
			requireConvergence(t, rnd, before, owners, candidates)
		}
	}
}

// minMoves checks that each candidate has its exact share, rounded up or down, and returns the minimum number of
// moves that achieves that.
func minMoves(t *testing.T, before, after []int, candidates []Candidate) int {
	t.Helper()
	total := 0
	for _, c := range candidates {
		total += c.weight
	}
	had, gives, takes := make([]int, len(candidates)), 0, 0
	for _, owner := range before {
		if owner == NoOwner {
			gives++
		} else {
			had[owner]++
		}
	}
	for i, n := range shardCounts(after, len(candidates)) {
		least := len(after) * candidates[i].weight / total
		most := (len(after)*candidates[i].weight + total - 1) / total
		require.True(t, least <= n && n <= most, "got %d shards, want %d to %d", n, least, most)
		gives += max(0, had[i]-most)
		takes += max(0, least-had[i])
	}
	return max(gives, takes)
}

func differences(a, b []int) int {
	n := 0
	for i := range a {
		if a[i] != b[i] {
			n++
		}
	}
	return n
}

// requireConvergence checks that Rebalance reaches the same result if some moves are already complete or in
// progress, and if the members are in a different order.
func requireConvergence(t *testing.T, rnd *rand.Rand, before, after []int, candidates []Candidate) {
	t.Helper()
	between := slices.Clone(before)
	for shard := range between {
		if before[shard] != after[shard] {
			between[shard] = []int{before[shard], after[shard], NoOwner}[rnd.IntN(3)]
		}
	}
	order := rnd.Perm(len(candidates))
	shuffled, positions := make([]Candidate, len(order)), make([]int, len(order))
	for pos, i := range order {
		shuffled[pos], positions[i] = candidates[i], pos
	}
	for shard, owner := range between {
		if owner != NoOwner {
			between[shard] = positions[owner]
		}
	}
	Rebalance(between, shuffled)
	for shard, pos := range between {
		require.Equal(t, after[shard], order[pos], "shard %d", shard)
	}
}

// TestRebalanceScales uses more members and shards than a partition allows.
func TestRebalanceScales(t *testing.T) {
	candidates := hosts(1001)
	owners := unowned(10_000)
	Rebalance(owners, candidates[:1000])
	require.Equal(t, slices.Repeat([]int{10}, 1000), shardCounts(owners, 1000))
	before := slices.Clone(owners)
	Rebalance(owners, candidates)
	require.Equal(t, 9, differences(before, owners), "only the new member's share should move")
}
