package assign

// This file implements rendezvous hashing, also known as highest random weight. Each member computes a score for
// each shard, and the highest score wins. A new member therefore takes shards without moving any among the others,
// and when a member leaves, only its shards move. A member of weight w uses the best of w hashes. A partition falls
// back to this algorithm while any member does not support even assignment.

// score returns the largest of the member's hashes for a shard.
func (c Candidate) score(shard int) uint64 {
	var best uint64
	for n := range c.weight {
		best = max(best, c.hash(shard, n))
	}
	return best
}

// Rendezvous returns the index of the owning candidate for each shard, or NoOwner if there are no candidates. The
// earlier candidate wins a tie.
func Rendezvous(shards int, candidates []Candidate) []int {
	owners := make([]int, shards)
	for shard := range owners {
		owner, best := NoOwner, uint64(0)
		for i, c := range candidates {
			if score := c.score(shard); owner == NoOwner || score > best {
				owner, best = i, score
			}
		}
		owners[shard] = owner
	}
	return owners
}
