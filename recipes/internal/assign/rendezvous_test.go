package assign

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// hosts returns n candidates of weight 1.
func hosts(n int) []Candidate {
	candidates := make([]Candidate, n)
	for i := range candidates {
		candidates[i] = NewCandidate("jobs", fmt.Sprintf("host-%d", i), 1)
	}
	return candidates
}

// shardCounts returns the number of shards that each candidate owns.
func shardCounts(owners []int, candidates int) []int {
	counts := make([]int, candidates)
	for _, owner := range owners {
		counts[owner]++
	}
	return counts
}

// TestRendezvousVectors checks results that an independent program computed. They must never change, because
// members of all versions must agree on the assignment.
func TestRendezvousVectors(t *testing.T) {
	abc := []Candidate{NewCandidate("jobs", "a", 1), NewCandidate("jobs", "b", 2), NewCandidate("jobs", "c", 1)}
	require.Equal(t, []int{1, 2, 0, 1, 0, 0, 0, 2, 0, 2, 1, 1, 1, 1, 1, 2}, Rendezvous(16, abc))
	var five []Candidate
	for i := range 5 {
		five = append(five, NewCandidate("ingest/ü", fmt.Sprintf("host-%d", i), 1))
	}
	require.Equal(t, []int{3, 0, 4, 0, 2, 0, 3, 4, 3, 3, 4, 4, 3, 4, 2, 2, 4, 1, 0, 3, 2, 1, 1, 0}, Rendezvous(24, five))
	require.Equal(t, uint64(0xff9693aa796d352c), NewCandidate("jobs", "a", 1).score(0))
	require.Equal(t, uint64(0xe657de92427d0af3), NewCandidate("jobs", "a", 3).score(7))
	for key, want := range map[string][3]int{"": {0, 20, 3092}, "a": {0, 10, 3530}, "order-17": {0, 16, 3536}, "ü": {0, 36, 1828}} {
		require.Equal(t, want, [3]int{ShardOf(key, 1), ShardOf(key, 64), ShardOf(key, 4096)}, "%q", key)
	}
	require.Equal(t, []int{-1, -1}, Rendezvous(2, nil))
}

// TestRendezvousIsBalanced checks that each share is within four standard deviations of its expected size.
func TestRendezvousIsBalanced(t *testing.T) {
	for _, shards := range []int{64, 1024, 4096} {
		for _, members := range []int{2, 3, 10, 50} {
			candidates := hosts(members)
			candidates[0].weight = 3
			total := float64(members + 2)
			for i, n := range shardCounts(Rendezvous(shards, candidates), members) {
				part := float64(candidates[i].weight) / total
				bound := 4 * math.Sqrt(float64(shards)*part*(1-part))
				require.InDelta(t, float64(shards)*part, n, bound, "member %d of %d, %d shards", i, members, shards)
			}
		}
	}
}

// TestRendezvousMovesFewShards adds a member, removes a member, and changes a weight.
func TestRendezvousMovesFewShards(t *testing.T) {
	const shards, members = 512, 9
	candidates := hosts(members + 1)
	before := Rendezvous(shards, candidates[:members])
	for shard, owner := range Rendezvous(shards, candidates) {
		if owner != before[shard] {
			require.Equal(t, members, owner, "shard %d moved, but not to the new member", shard)
		}
	}
	for gone := range members {
		left := slices.Delete(slices.Clone(candidates[:members]), gone, gone+1)
		for shard, owner := range Rendezvous(shards, left) {
			if owner >= gone {
				owner++
			}
			require.True(t, owner == before[shard] || before[shard] == gone, "shard %d moved, but its owner did not leave", shard)
		}
	}
	heavier := slices.Clone(candidates[:members])
	heavier[4].weight = 2
	for shard, owner := range Rendezvous(shards, heavier) {
		require.True(t, owner == before[shard] || owner == 4, "shard %d moved, but not to the heavier member", shard)
	}
}

// TestRendezvousDependsOnlyOnNames checks that the assignment depends on the partition's name but not on member
// order.
func TestRendezvousDependsOnlyOnNames(t *testing.T) {
	candidates := hosts(7)
	owners := Rendezvous(256, candidates)
	slices.Reverse(candidates)
	for shard, owner := range Rendezvous(256, candidates) {
		require.Equal(t, owners[shard], 6-owner)
	}
	twins := []Candidate{candidates[2], candidates[2]}
	require.Equal(t, []int{256, 0}, shardCounts(Rendezvous(256, twins), 2), "the first candidate should win ties")
	elsewhere := make([]Candidate, 7)
	for i := range elsewhere {
		elsewhere[i] = NewCandidate("other", fmt.Sprintf("host-%d", 6-i), 1)
	}
	require.NotEqual(t, Rendezvous(256, candidates), Rendezvous(256, elsewhere))
}

func TestShardOfSpreadsKeysEvenly(t *testing.T) {
	const shards, keys = 64, 64000
	counts := make([]int, shards)
	for i := range keys {
		counts[ShardOf(fmt.Sprintf("customer/%d", i), shards)]++
	}
	for shard, n := range counts {
		require.InDelta(t, keys/shards, n, 4*math.Sqrt(keys/shards), "shard %d", shard)
	}
}
