package assign

import (
	"cmp"
	"container/heap"
	"slices"
)

// This file implements sticky assignment, similar to that of Kafka consumers. Each member publishes the shards that
// it owns, and all members compute the same minimal change that makes the shares even:
//
//   - Quotas: each member's weighted share is rounded up or down. Members that already own the larger number of
//     shards are rounded up first.
//   - Moves: unowned and surplus shards go to members below their quota. Each member has a hash for each shard,
//     and the move with the largest hash is made first.
//
// The published shards may be out of date by any subset of the moves. That does not affect the result, because a
// completed move drops out of the computation without changing the remaining ones.

// Rebalance modifies owners so that the shares are even. Each element of owners is an index into candidates, or
// NoOwner. candidates must not be empty.
func Rebalance(owners []int, candidates []Candidate) {
	load := make([]int, len(candidates))
	for _, owner := range owners {
		if owner != NoOwner {
			load[owner]++
		}
	}
	quotas := quotas(len(owners), candidates, load)
	var underloaded []int // the candidates that are below their quota
	for i := range candidates {
		if load[i] < quotas[i] {
			underloaded = append(underloaded, i)
		}
	}
	surplus := func(owner int) bool { return owner == NoOwner || load[owner] > quotas[owner] }
	var moves moveHeap
	for shard, owner := range owners {
		if surplus(owner) && len(underloaded) > 0 {
			moves = append(moves, bestMove(shard, underloaded, candidates))
		}
	}
	heap.Init(&moves)
	for len(underloaded) > 0 {
		m := moves[0]
		from := owners[m.shard]
		switch {
		case !surplus(from):
			heap.Pop(&moves)
			continue
		case load[m.to] == quotas[m.to]: // moves with larger hashes have filled the quota
			moves[0] = bestMove(m.shard, underloaded, candidates)
			heap.Fix(&moves, 0)
			continue
		}
		heap.Pop(&moves)
		owners[m.shard] = m.to
		if from != NoOwner {
			load[from]--
		}
		load[m.to]++
		if load[m.to] == quotas[m.to] {
			underloaded = slices.DeleteFunc(underloaded, func(i int) bool { return i == m.to })
		}
	}
}

// quotas returns the number of shards that each candidate should own. It rounds the exact shares down and
// distributes the remainder: first to candidates that already own more than that, and then by largest fraction.
func quotas(shards int, candidates []Candidate, load []int) []int {
	total := 0
	for _, c := range candidates {
		total += c.clampedWeight()
	}
	quotas, fractions := make([]int, len(candidates)), make([]int, len(candidates))
	var fractional []int // the candidates whose exact share is not an integer
	left := shards
	for i, c := range candidates {
		quotas[i], fractions[i] = shards*c.clampedWeight()/total, shards*c.clampedWeight()%total
		left -= quotas[i]
		if fractions[i] > 0 {
			fractional = append(fractional, i)
		}
	}
	more := func(i int) int { return min(max(load[i]-quotas[i], 0), 1) }
	slices.SortStableFunc(fractional, func(a, b int) int {
		return cmp.Or(more(b)-more(a), fractions[b]-fractions[a], cmp.Compare(candidates[b].seed, candidates[a].seed))
	})
	for _, i := range fractional[:left] {
		quotas[i]++
	}
	return quotas
}

// clampedWeight returns the weight, limited to the valid range because another process published it.
func (c Candidate) clampedWeight() int { return min(max(c.weight, 1), MaxWeight) }

// A move assigns a shard to a candidate.
type move struct {
	shard, to int
	hash      uint64
}

// bestMove returns the move of shard to the candidate in underloaded that has the largest hash for it.
func bestMove(shard int, underloaded []int, candidates []Candidate) move {
	best := move{shard: shard, to: NoOwner}
	for _, i := range underloaded {
		if hash := candidates[i].hash(shard, 0); best.to == NoOwner || hash > best.hash {
			best.to, best.hash = i, hash
		}
	}
	return best
}

// A moveHeap is a max-heap of moves, ordered by hash.
type moveHeap []move

func (h moveHeap) Len() int { return len(h) }
func (h moveHeap) Less(a, b int) bool {
	return cmp.Or(cmp.Compare(h[b].hash, h[a].hash), h[a].shard-h[b].shard) < 0
}
func (h moveHeap) Swap(a, b int) { h[a], h[b] = h[b], h[a] }
func (h *moveHeap) Push(m any)   { *h = append(*h, m.(move)) }
func (h *moveHeap) Pop() any {
	last := len(*h) - 1
	m := (*h)[last]
	*h = (*h)[:last]
	return m
}
