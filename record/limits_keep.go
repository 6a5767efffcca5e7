package record

import (
	"context"
	"time"
)

const (
	deleteExpiredHolds = someHolds + `since < $1 AND since + ended < $1 ORDER BY since LIMIT $2) RETURNING since`
	// deleteSkewedHolds covers owners whose clocks were ahead.
	deleteSkewedHolds = someHolds + `since > $1 AND since + ended < $2 ORDER BY since LIMIT $3) RETURNING since + ended`
	deleteExpiredActs = someActs + `at < $1 ORDER BY at LIMIT $2) RETURNING at`
)

// enforceKeep deletes the holds and acts that are older than Options.Keep, unless the clock is in doubt.
func (r *Record) enforceKeep(ctx context.Context, now time.Time, uptime time.Duration) error {
	cutoff, log := micros(now.Add(-r.options.Keep)), &r.trimmer.log
	if trusted, err := r.trustClock(ctx, now, uptime); err != nil || !trusted {
		return err
	}
	if err := r.deleteAll(ctx, &log.expiredHolds, deleteExpiredHolds, cutoff); err != nil {
		return err
	}
	if err := r.deleteAll(ctx, &log.expiredHolds, deleteSkewedHolds, micros(now.Add(24*time.Hour)), cutoff); err != nil {
		return err
	}
	return r.deleteAll(ctx, &log.expiredActs, deleteExpiredActs, cutoff)
}

const (
	// maxProbation is the longest time for which a clock stays in doubt.
	maxProbation = 24 * time.Hour
	// maxDrift is how far the wall clock may move against the monotonic clock between two passes without counting as a jump.
	maxDrift = 5 * time.Minute
)

// A clockGuard detects jumps of the wall clock.
type clockGuard struct {
	origin time.Time     // the wall clock minus the uptime, at the latest pass
	since  time.Duration // the uptime at the latest jump
}

// steadyFor returns how long the wall clock has run without a jump.
func (g *clockGuard) steadyFor(now time.Time, uptime time.Duration) time.Duration {
	origin := now.Round(0).Add(-uptime)
	if !g.origin.IsZero() && origin.Sub(g.origin).Abs() > maxDrift {
		g.since = uptime
	}
	g.origin = origin
	return uptime - g.since
}

// trustClock reports whether now is reliable enough to delete by. A clock that has jumped far ahead makes the whole history
// look expired, and the jump may predate this process. So a clock must either run steadily for a probation period, or be
// confirmed by history from shortly before that period. Newer rows prove nothing: the same clock may have written them.
func (r *Record) trustClock(ctx context.Context, now time.Time, uptime time.Duration) (bool, error) {
	keep := r.options.Keep
	probation := min(keep/2, maxProbation)
	steady := r.trimmer.clock.steadyFor(now, uptime)
	if steady >= probation {
		return true, nil
	}
	const evidence = `SELECT
	EXISTS (SELECT 1 FROM lockctl_holds WHERE since BETWEEN $1 AND $2) OR EXISTS (SELECT 1 FROM lockctl_acts WHERE at BETWEEN $1 AND $2),
	EXISTS (SELECT 1 FROM lockctl_holds WHERE since < $3 AND since + ended < $3) OR EXISTS (SELECT 1 FROM lockctl_acts WHERE at < $3)`
	var confirmed, expired bool
	until := now.Add(-probation)
	from := until.Add(-keep / 4)
	if err := r.ask(ctx, evidence, []any{micros(from), micros(until), micros(now.Add(-keep))}, &confirmed, &expired); err != nil {
		return false, err
	}
	if expired && !confirmed {
		r.trimmer.log.warn("clock", "postponing the deletion of history older than keep=%s for up to %s: nothing was recorded "+
			"between %s and %s, so the system clock may have jumped ahead; check that the time is now %s",
			durationText(keep), durationText((probation - steady).Round(time.Second)), timeText(from), timeText(until), timeText(now))
	}
	return confirmed, nil
}
