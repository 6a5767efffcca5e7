package ratelimit

import (
	"cmp"
	"slices"
	"time"
)

// An update is one process's change to a record: it reports on earlier tokens and requests new ones.
type update struct {
	id, owner string
	seq       uint64

	unspent      int64 // leased tokens that the process keeps
	returned     int64 // leased tokens that the process returns; the rest of the lease was spent
	spentAt      int64 // the moment when the process last spent a token
	admitted     int64 // tokens admitted without the store
	denied       int64 // tokens refused since the last write
	shadowDenied int64 // the same in shadow mode
	degraded     bool  // the store was unreachable

	need   int64   // tokens missing for the first waiter
	queued int64   // tokens missing for all waiters
	calls  []int64 // tokens for each Allow call, which the commit spends
	lease  int64   // the desired lease size for future calls; 0 if the key is quiet
	unit   int64   // the size of a recent request: a smaller lease is useless
	demand int64   // tokens per second
}

// A grant is the result of an update.
type grant struct {
	calls   []bool        // which calls are admitted
	tokens  int64         // added to the lease
	share   float64       // the process's fair share, in tokens per second
	lost    bool          // the lease had expired, so its unspent tokens are invalid
	yield   bool          // the process must return its tokens so that another can complete a large request
	wait    time.Duration // the delay before the next round for waiters or for the lease
	holdOff time.Duration // how long the process may refuse calls locally
}

func (g grant) admits() bool { return slices.Contains(g.calls, true) }

// apply applies an update that is computed at the given moment of the process's clock. It refills the budget, subtracts
// the spent tokens from the process's lease, and grants new ones. One compare-and-swap stores all three steps.
func (s *record) apply(u update, c *clock, moment int64) grant {
	to := c.at(moment, s)
	s.Lag = c.lag()
	if s.Procs == nil {
		s.Procs = map[string]proc{}
	}
	s.expire(to)
	own, listed := s.Procs[u.id]
	lost := !listed && u.unspent+u.returned > 0
	if listed {
		spentAt := to - max(moment-u.spentAt, 0)
		s.advance(spentAt)
		spent := max(own.Out-u.unspent-u.returned, 0)
		own.Out = u.unspent
		s.Procs[u.id] = own
		s.refund(u.returned)
		s.spend(spent, spentAt)
	} else {
		u.unspent, u.returned = 0, 0
	}
	s.advance(to)
	if s.Epoch == 0 {
		level, _ := c.floor.at(s, moment)
		s.raise(level)
	}
	s.Admitted += u.admitted
	s.Denied += u.denied
	s.ShadowDenied += u.shadowDenied
	g := s.grant(u)
	g.lost = lost
	s.summarize()
	if len(u.calls) > 0 {
		s.Marks = slices.DeleteFunc(s.Marks, func(m mark) bool { return m.ID == u.id })
		s.Marks = append(s.Marks, mark{u.id, u.seq})
		s.Marks = s.Marks[max(len(s.Marks)-maxMarks, 0):]
	}
	return g
}

// includes reports whether the update was applied to this record or to an earlier version of it.
func (s *record) includes(u update) bool {
	return s.Procs[u.id].Seq == u.seq || slices.Contains(s.Marks, mark{u.id, u.seq})
}

// expire drops the leases that end by the logical time to, in order. Their tokens count as spent, since they may have
// been.
func (s *record) expire(to int64) {
	var expired []string
	for id, p := range s.Procs {
		if p.Until <= to {
			expired = append(expired, id)
		}
	}
	slices.SortFunc(expired, func(a, b string) int { return cmp.Compare(s.Procs[a].Until, s.Procs[b].Until) })
	for _, id := range expired {
		p := s.Procs[id]
		s.advance(p.Until)
		delete(s.Procs, id)
		s.spend(p.Out, s.T)
	}
}
