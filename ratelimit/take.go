package ratelimit

import (
	"cmp"
	"slices"
	"time"
)

// A take is one update of a record by a process: it reports on earlier tokens and asks for new ones.
type take struct {
	id, who string
	seq     uint64

	unspent  int64 // leased tokens that it keeps
	back     int64 // leased tokens that it returns; the rest of the lease was spent
	spentAt  int64 // the moment when it last spent one
	admitted int64 // tokens admitted without the store
	denied   int64 // tokens refused since the last write
	degraded bool  // the store was unreachable

	need   int64   // tokens missing for the first waiter
	queued int64   // tokens missing for all waiters
	calls  []int64 // tokens for each Allow call, which the commit spends
	lease  int64   // tokens that it wants to hold for future calls; 0 if the key is quiet
	unit   int64   // the size of a recent request: a smaller lease is useless
	demand int64   // tokens per second
}

// A grant is the result of a take.
type grant struct {
	calls   []bool        // which calls are admitted
	tokens  int64         // added to the lease
	share   float64       // the process's fair share, in tokens per second
	lost    bool          // the lease had expired, so its unspent tokens are void
	yield   bool          // the process must return its tokens so that another can complete a large request
	wait    time.Duration // until the process should ask again for its waiters or its lease
	holdOff time.Duration // for how long it may refuse calls without asking the store
}

func (g grant) admits() bool { return slices.Contains(g.calls, true) }

// apply carries out a take that is computed at the given moment of the process's clock.
func (s *record) apply(t take, c *clock, moment int64) grant {
	to := c.at(moment, s)
	s.Lag = c.lag()
	if s.Procs == nil {
		s.Procs = map[string]proc{}
	}
	s.expire(to)
	own, listed := s.Procs[t.id]
	lost := !listed && t.unspent+t.back > 0
	if listed {
		spentAt := to - max(moment-t.spentAt, 0)
		s.advance(spentAt)
		spent := max(own.Out-t.unspent-t.back, 0)
		own.Out = t.unspent
		s.Procs[t.id] = own
		s.giveBack(t.back)
		s.spend(spent, spentAt)
	} else {
		t.unspent, t.back = 0, 0
	}
	s.advance(to)
	if s.Epoch == 0 {
		level, _ := c.floor.at(s, moment)
		s.raise(level)
	}
	s.Admitted += t.admitted
	s.Denied += t.denied
	g := s.grant(t)
	g.lost = lost
	s.summarize()
	if len(t.calls) > 0 {
		s.Marks = slices.DeleteFunc(s.Marks, func(m mark) bool { return m.ID == t.id })
		s.Marks = append(s.Marks, mark{t.id, t.seq})
		s.Marks = s.Marks[max(len(s.Marks)-maxMarks, 0):]
	}
	return g
}

// has reports whether the take was applied to this record or to one of its predecessors.
func (s *record) has(t take) bool {
	return s.Procs[t.id].Seq == t.seq || slices.Contains(s.Marks, mark{t.id, t.seq})
}

// expire drops the leases that end by the logical time to, in order. Their tokens may have been spent.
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
