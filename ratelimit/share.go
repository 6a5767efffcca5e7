package ratelimit

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// shares divides the rate among the listed processes by max-min fairness: a process that wants less than an equal
// share gets its demand, and the others split the rest equally.
func (s *record) shares() map[string]float64 {
	ids := slices.SortedFunc(maps.Keys(s.Procs), func(a, b string) int {
		return cmp.Or(cmp.Compare(s.Procs[a].Demand, s.Procs[b].Demand), cmp.Compare(a, b))
	})
	rest := s.Rate.perSecond()
	shares := make(map[string]float64, len(ids))
	for i, id := range ids {
		shares[id] = min(float64(s.Procs[id].Demand), rest/float64(len(ids)-i))
		rest -= shares[id]
	}
	return shares
}

func (s *record) totalDemand() float64 {
	var sum float64
	for _, p := range s.Procs {
		sum += float64(p.Demand)
	}
	return sum
}

// accrued returns a process's share of the refill since it last received tokens. It is capped at two periods, unless
// one request needs more.
func (s *record) accrued(p proc, share float64) float64 {
	return min(share*time.Duration(s.T-p.At).Seconds(), max(2*share*s.period().Seconds(), float64(p.Need)))
}

func (s *record) accruedToOthers(id string, shares map[string]float64) float64 {
	var sum float64
	for other, p := range s.Procs {
		if other != id {
			sum += s.accrued(p, shares[other])
		}
	}
	return sum
}

// reserved returns the number of free tokens that a process must leave to processes that were served less recently.
// Otherwise the most frequent caller would take every token. A refused call may never be retried, so its claim delays
// only waiters. At most half the limit is reserved, which keeps the bucket from overflowing.
func (s *record) reserved(id string, shares map[string]float64, forWaiter bool) int64 {
	served := s.T - int64(s.period())
	if own, listed := s.Procs[id]; listed {
		served = own.At
	}
	var sum float64
	for other, p := range s.Procs {
		if p.At < served && (p.Waiting || forWaiter) {
			sum += min(float64(p.Need), s.accrued(p, shares[other]))
		}
	}
	return min(int64(sum), s.Limit()/2)
}

// hasLargestLease reports whether a process has collected the most tokens among those with a waiter. When partial
// grants fill the bucket, only that process keeps its tokens; otherwise none might ever complete its request.
func (s *record) hasLargestLease(id string) bool {
	own := s.Procs[id]
	for other, p := range s.Procs {
		if other != id && p.Need > 0 && cmp.Or(cmp.Compare(p.Out, own.Out), cmp.Compare(id, other)) > 0 {
			return false
		}
	}
	return true
}
