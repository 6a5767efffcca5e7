package record

import "slices"

// rankGroups is the approximate number of groups that fill a ranking's budget. With a budget of up to 15 MiB, each hold
// is its own group.
const rankGroups = 1 << 17

// A fit describes the holds that ended last and fit into the size limit.
type fit struct {
	bytes    int64
	holds    int
	exceeded bool // whether other holds ended earlier
	cutoff   key  // the latest end of those other holds, and that hold's ID
}

// A ranking finds the fit of holds that arrive in any order. No index orders holds by their end, and there can be too
// many to sort in memory, so it sorts each page and keeps only totals for groups of adjacent holds. The cutoff is an
// exact boundary, but the totals can be too high by one group for each page that spans the cutoff.
type ranking struct {
	fit    // totals of all groups; can exceed budget until the next cut
	budget int64
	groups []holdGroup
}

type holdGroup struct {
	last  key // the latest end
	bytes int64
	holds int
}

// add ranks a page of holds, which it reorders.
func (r *ranking) add(page []measuredHold) {
	slices.SortFunc(page, func(a, b measuredHold) int { return b.endKey().compare(a.endKey()) })
	var group *holdGroup
	for _, h := range page {
		if r.exceeded && h.endKey().compare(r.cutoff) <= 0 {
			break
		}
		if group == nil || group.bytes >= r.budget/rankGroups {
			r.groups = append(r.groups, holdGroup{last: h.endKey()})
			group = &r.groups[len(r.groups)-1]
		}
		group.bytes, group.holds = group.bytes+h.bytes, group.holds+1
		r.bytes, r.holds = r.bytes+h.bytes, r.holds+1
	}
	if r.bytes-r.budget > r.budget/4 { // bounds the memory without sorting after every page
		r.cut()
	}
}

// cut drops the groups that ended first until the rest fits, but keeps minHolds holds.
func (r *ranking) cut() {
	slices.SortFunc(r.groups, func(a, b holdGroup) int { return b.last.compare(a.last) })
	for r.bytes > r.budget {
		first := r.groups[len(r.groups)-1]
		if r.holds-first.holds < minHolds {
			return
		}
		r.groups = r.groups[:len(r.groups)-1]
		r.fit = fit{bytes: r.bytes - first.bytes, holds: r.holds - first.holds, exceeded: true, cutoff: first.last}
	}
}
