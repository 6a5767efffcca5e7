package recipes

import (
	"crypto/sha256"
	"encoding/binary"
)

// This file implements rendezvous hashing, also known as highest random weight. Each member computes a score for
// each shard, and the highest score wins. A new member therefore takes shards without moving any among the others,
// and when a member leaves, only its shards move. A member of weight w uses the best of w hashes. A partition falls
// back to this algorithm while any member does not support even assignment.
//
// All processes in a partition must compute the same result, whatever their version. The arithmetic therefore uses
// only integers and must never change.

// A candidate is a member that shards can be assigned to.
type candidate struct {
	seed   uint64
	weight int
}

// newCandidate returns the candidate for a member. Neither name can contain the separator, so distinct pairs have
// distinct inputs. Including the partition's name gives a member different shards in each partition.
func newCandidate(partition, member string, weight int) candidate {
	sum := sha256.Sum256([]byte(partition + shardSeparator + member))
	return candidate{seed: binary.BigEndian.Uint64(sum[:8]), weight: weight}
}

// score returns the largest of the member's hashes for a shard.
func (c candidate) score(shard int) uint64 {
	var best uint64
	for n := range c.weight {
		best = max(best, c.hash(shard, n))
	}
	return best
}

// hash returns the member's nth hash for a shard.
func (c candidate) hash(shard, n int) uint64 {
	return mix64(c.seed ^ mix64(uint64(shard)<<32|uint64(n)))
}

// mix64 is the SplitMix64 finalizer, a bijection in which each input bit affects about half of the output bits.
func mix64(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// rendezvous returns the index of the owning candidate for each shard, or -1 if there are no candidates. The
// earlier candidate wins a tie.
func rendezvous(shards int, candidates []candidate) []int {
	owners := make([]int, shards)
	for shard := range owners {
		owner, best := -1, uint64(0)
		for i, c := range candidates {
			if score := c.score(shard); owner < 0 || score > best {
				owner, best = i, score
			}
		}
		owners[shard] = owner
	}
	return owners
}

// shardOf implements Partition.ShardOf.
func shardOf(key string, shards int) int {
	sum := sha256.Sum256([]byte(key))
	return int(binary.BigEndian.Uint64(sum[:8]) % uint64(shards))
}
