package recipes

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/internal/assign"
)

// This file computes a member's assignment from the metadata of all members, and publishes the member's own shards.

// maxDeparted is the number of departed members that are remembered, so that they get their shards back if they
// rejoin.
const maxDeparted = 50

// reassign computes the owner of each shard. own is this member's index in present. If several members have the
// same name, only the first gets shards.
func (m *partitionMember) reassign(present []memberMeta, own int) {
	var staying []memberMeta
	names := map[string]int{}
	me, evenly := assign.NoOwner, true
	m.hasPeers = false
	for i, n := range present {
		if n.Leaving {
			continue
		}
		m.hasPeers = m.hasPeers || i != own
		evenly = evenly && n.Even
		if _, duplicate := names[n.Member]; duplicate {
			continue
		}
		if i == own {
			me = len(staying)
		}
		names[n.Member] = len(staying)
		staying = append(staying, n)
	}
	if len(staying) == 0 { // all members are leaving, including this one
		return
	}
	m.trackDepartures(names)
	for shard, owner := range m.partition.assignShards(staying, names, evenly) {
		_, m.published[shard] = slices.BinarySearch(staying[owner].Has, shard)
		m.owners[shard], m.mine[shard] = staying[owner].Member, owner == me
	}
}

// assignShards returns the index in members of each shard's owner. The members must have distinct names, and names
// must map each name to its index. It uses sticky assignment if evenly is true, and rendezvous hashing otherwise.
func (p *Partition) assignShards(members []memberMeta, names map[string]int, evenly bool) []int {
	candidates := make([]assign.Candidate, len(members))
	for i, n := range members {
		candidates[i] = assign.NewCandidate(p.name, n.Member, n.Weight)
	}
	if !evenly {
		return assign.Rendezvous(p.shards, candidates)
	}
	owners := slices.Repeat([]int{assign.NoOwner}, p.shards)
	set := func(shards []int, owner int) {
		for _, shard := range shards {
			if shard >= 0 && shard < p.shards {
				owners[shard] = owner
			}
		}
	}
	for i, n := range members {
		set(n.Has, i) // if two members list a shard, the later one took it over
	}
	for _, n := range members {
		for _, name := range slices.Sorted(maps.Keys(n.Had)) {
			if owner, rejoined := names[name]; rejoined && members[owner].Has == nil {
				set(n.Had[name], owner)
			}
		}
	}
	assign.Rebalance(owners, candidates)
	return owners
}

// trackDepartures records the members that have departed and the shards that they owned.
func (m *partitionMember) trackDepartures(names map[string]int) {
	present := func(name string) bool { _, ok := names[name]; return ok }
	for shard, owner := range m.owners {
		if owner != "" && !present(owner) {
			m.formerOwners[shard] = owner
		}
	}
	m.departed = slices.DeleteFunc(m.departed, present)
	for name := range m.names {
		if !present(name) {
			m.departed = append(m.departed, name)
		}
	}
	m.departed = m.departed[max(0, len(m.departed)-maxDeparted):]
	m.names = names
}

// publishShards publishes the member's shards once they have differed from the published ones for Settle. Other
// members use them as the starting point of the next rebalance. A reassigned shard stays in the list until its new
// owner has published it. publishShards returns the time until it should be called again.
func (m *partitionMember) publishShards(now time.Time) time.Duration {
	var has []int
	for shard, mine := range m.mine {
		_, had := slices.BinarySearch(m.meta.Has, shard)
		if mine || had && !m.published[shard] {
			has = append(has, shard)
		}
	}
	if slices.Equal(has, m.meta.Has) {
		m.changedAt = time.Time{}
		return maxIdleWait
	}
	if m.changedAt.IsZero() {
		m.changedAt = now
	}
	if left := m.changedAt.Add(m.partition.opts.Settle).Sub(now); left > 0 {
		return left
	}
	had := map[string][]int{}
	for _, shard := range has {
		if former := m.formerOwners[shard]; slices.Contains(m.departed, former) {
			had[former] = append(had[former], shard)
		}
	}
	m.meta.Has, m.meta.Had = has, had
	m.queueUpdate()
	return maxIdleWait
}

// writeUpdates writes queued metadata to the member's entry. It ignores errors, because the metadata is only a
// hint.
func (m *partitionMember) writeUpdates(ctx context.Context) {
	for {
		select {
		case n := <-m.updates:
			_ = m.membership.Update(ctx, n)
		case <-ctx.Done():
			return
		}
	}
}

// queueUpdate schedules the current metadata to be written.
func (m *partitionMember) queueUpdate() {
	select {
	case <-m.updates: // drop an outdated update that was not written yet
	default:
	}
	m.updates <- m.meta
}
