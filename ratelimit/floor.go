package ratelimit

// A floor is a process's own lower bound on a bucket's level. It recovers the refill that the clock loses.
//
// Every new base loses the time that its version spent in flight. On a slow, contended store nearly every write starts
// a base, so logical time almost stops. But the process knows how long ago it saw the previous version, and the
// counters show how many tokens were taken since. At worst they were all taken just now, after the bucket had
// overflowed:
//
//	level ≥ min(previous level + refill, capacity) - taken
type floor struct {
	incarnation string
	config      Config
	moment      int64 // when the previous version was observed

	level, part int64 // as in a record
	maxLevel    int64 // the level at which the bucket overflows, given its leases
	taken       int64 // the record's total of spent and leased tokens
}

// observe updates the floor with a version that was computed no later than the given moment.
func (f *floor) observe(s *record, moment int64) {
	level, part := f.at(s, moment)
	*f = floor{
		incarnation: s.born(), config: s.Config, moment: moment,
		level: level, part: part, maxLevel: s.Level + s.room(), taken: s.Admitted + s.leased(),
	}
}

// at returns a lower bound on the record's level at the given moment.
func (f *floor) at(s *record, moment int64) (level, part int64) {
	if s.Policy != Bucket || f.incarnation != s.born() || f.config != s.Config {
		return s.Level, s.Part
	}
	level, part = s.Rate.tokensIn(max(moment-f.moment, 0), f.part)
	if level >= f.maxLevel-f.level {
		level, part = f.maxLevel, 0
	} else {
		level += f.level
	}
	level -= s.Admitted + s.leased() - f.taken
	if maxLevel := s.Level + s.room(); level >= maxLevel {
		level, part = maxLevel, 0
	}
	if level < s.Level || level == s.Level && part < s.Part {
		return s.Level, s.Part
	}
	return level, part
}

// raise advances a bucket until it has the given level. That starts a new base, so that no other process refills the
// same time again. Leases keep their remaining time, because some may have been granted just now.
func (s *record) raise(level int64) {
	if level <= s.Level {
		return
	}
	skipped := int64(s.timeUntilFree(level))
	for id, p := range s.Procs {
		p.Until += skipped
		s.Procs[id] = p
	}
	s.advance(s.T + skipped)
	s.Level, s.Part = level, 0 // skipped is rounded up
	s.rebase()
}
