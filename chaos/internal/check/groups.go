package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// checkGroups checks each read of a group. The read must list every running member that has joined and still considers
// itself a member, exactly once, and no member that has left or has not yet joined.
func (c *checker) checkGroups() {
	for _, name := range c.names(history.Group) {
		members := map[string]*op{}
		var joined []*op
		for _, o := range c.ops {
			if o.kind == history.Group && o.name == name {
				members[o.key.String()] = o
				joined = append(joined, o)
			}
		}
		for _, read := range c.grants(name, history.GroupRead) {
			since := c.staleSince(read)
			c.checkListedMembers(read, since, members)
			c.countCase("group")
			for _, o := range joined {
				if o.granted < since && o.observedEnd() > read.granted && !slices.Contains(read.ids, o.key.String()) &&
					c.holdEnd(o) > read.granted && c.ranThroughout(o, since, read.granted) {
					c.violation("group", read.granted, "%v did not list %v, which was a member throughout the read", read, o)
				}
			}
		}
	}
}

// mayBeStale reports whether o was permitted to read stale data, because of a recent partition.
func (c *checker) mayBeStale(o *op) bool { return c.staleSince(o) < o.called }

// staleSince returns the time of the oldest state that o was permitted to read. A partitioned leader has the writes that were
// confirmed before the partition, except those that were still on their way.
func (c *checker) staleSince(o *op) time.Duration {
	since := o.called
	for _, s := range c.partitions {
		if c.opts.StaleReads && s.overlaps(o.called-c.ttl, o.granted) {
			since = min(since, min(s.from, o.called)-replyTime)
		}
	}
	return since
}

// checkListedMembers checks that a read lists no duplicates, and only members that could have been in the group at some time
// after since.
func (c *checker) checkListedMembers(read *op, since time.Duration, members map[string]*op) {
	for i, id := range read.ids {
		switch o := members[id]; {
		case o == nil || o.called > read.granted:
			c.violation("group", read.granted, "%v listed member %s, which had not joined", read, id)
		case o.releaseErr == "" && o.released < since:
			c.violation("group", read.granted, "%v listed %v, which had already left", read, o)
		case slices.Contains(read.ids[:i], id):
			c.violation("group", read.granted, "%v listed %v twice", read, o)
		}
	}
}

// lingerTTLs is how many TTLs a member's entry may remain after the member was killed, abandoned an unanswered request
// or lost its session. It is generous because each new leader restarts all TTLs.
const lingerTTLs = 10

// checkRounds checks the double barriers. No round may start with too few members, and Leave must not return while
// another member remains. checkExclusion ensures that rounds don't overlap.
func (c *checker) checkRounds() {
	for _, name := range c.names(history.Round) {
		var all []*op
		for _, o := range c.ops {
			if o.kind == history.Round && o.name == name {
				all = append(all, o)
			}
		}
		slices.SortStableFunc(all, func(a, b *op) int { return cmp.Compare(a.called, b.called) })
		var earlier []*op // earlier members whose entries may still exist
		for i, o := range all {
			earlier = slices.DeleteFunc(earlier, func(p *op) bool { return c.removedBy(p) <= o.called })
			if o.granted != never && !c.grantedAfterExpiry(o) {
				c.countCase("round")
				c.checkRound(o, earlier, all[i+1:])
			}
			earlier = append(earlier, o)
		}
	}
}

// checkRound checks the start and the end of o's round, given the members that arrived before and after o.
func (c *checker) checkRound(o *op, earlier, later []*op) {
	members := 1 + len(earlier)
	for _, p := range later {
		if p.called >= o.granted {
			break
		}
		members++
	}
	if members < c.opts.RoundSize {
		c.violation("round", o.granted, "%v started a round with only %d members", o, members)
	}
	if o.released == never || o.releaseErr != "" || c.holdEnd(o) != o.release {
		return
	}
	n := slices.IndexFunc(later, func(p *op) bool { return p.called >= o.release })
	if n < 0 {
		n = len(later)
	}
	for _, p := range slices.Concat(earlier, later[:n]) {
		if p.granted < o.release && p.observedEnd() > o.released && c.holdEnd(p) > o.released && c.ranThroughout(p, o.release, o.released) {
			c.violation("round", o.released, "%v reported that all members had left, but %v had not", o, p)
		}
	}
}

// removedBy returns the time by which o's entry was certainly removed.
func (c *checker) removedBy(o *op) time.Duration {
	if o.released != never && o.releaseErr == "" {
		return o.released
	}
	end := min(o.failed, o.lost)
	if at, ok := c.killed[o.key.proc]; ok {
		end = min(end, at)
	}
	if end == never {
		return never
	}
	return end + lingerTTLs*c.opts.TTL
}
