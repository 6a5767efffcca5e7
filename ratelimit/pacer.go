package ratelimit

import "time"

const (
	// soloDivisor is the ratio of writing time to idle time for a process that has seen no competitor. It still pauses,
	// because a competitor that always loses is invisible.
	soloDivisor = 16
	// contendedFor is how long after a conflict a process idles for as long as it writes.
	contendedFor = 5 * time.Second
	// minPause is the shortest pause that timers keep accurately.
	minPause = 2 * time.Millisecond
)

// A pacer leaves gaps between a process's writes in Exact mode. The last writer learns the record's version first, so it
// would otherwise win every race for as long as it has calls.
type pacer struct {
	conflictAt time.Time     // when a write last lost a race
	wroteAt    time.Time     // when the last successful write returned
	took       time.Duration // the duration of that write
	owed       time.Duration // the idle time that was due at wroteAt
}

// wrote records a successful write.
func (p *pacer) wrote(began, now time.Time) {
	p.owed = max(p.owed-began.Sub(p.wroteAt), 0)
	p.wroteAt, p.took = now, min(now.Sub(began), maxConflictBackoff)
	if now.Sub(p.conflictAt) < contendedFor {
		p.owed += p.took
	} else {
		p.owed += p.took / soloDivisor
	}
}

// pause returns how long to wait before the next round. It saves up idle time until a gap is long enough to be of use.
func (p *pacer) pause(now time.Time) time.Duration {
	if p.owed < max(p.took, minPause) {
		return 0
	}
	return max(p.owed-now.Sub(p.wroteAt), 0)
}
