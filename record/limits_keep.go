package record

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// longestAcknowledgement is the longest time for which a console honors an acknowledgement.
const longestAcknowledgement = 30 * 24 * time.Hour

var (
	expiredHolds = endedHolds("since < $1 AND since + ended < $1")
	// skewedHolds covers owners whose clocks were ahead.
	skewedHolds = endedHolds("since > $1 AND since + ended < $2")
	// expiredActs spares an acknowledgement until it expires, because the history may hold its only copy. The other
	// entries for the same problem stay too: deleting one that withdraws or shortens the acknowledgement would restore
	// it. The "after" column holds the expiry in RFC 3339 and UTC, which sorts as text.
	expiredActs = actsWhere(`at < $1 AND NOT (at >= $2 AND action IN ($3, $4) AND (name, part) IN (
	SELECT name, part FROM lockctl_acts WHERE at >= $2 AND at < $1 AND action = $3 AND after > $5))`)
)

// enforceKeep deletes the holds and audit entries that are older than Options.Keep, unless the clock is untrusted.
func (r *Record) enforceKeep(ctx context.Context, now time.Time, uptime time.Duration) error {
	cutoff, log := micros(now.Add(-r.options.Keep)), &r.trimmer.log
	if trusted, err := r.trustClock(ctx, now, uptime); err != nil || !trusted {
		return err
	}
	r.expireCoverage(ctx, cutoff)
	r.expireDeadlocks(ctx, cutoff)
	if err := r.deleteAll(ctx, &log.expiredHolds, expiredHolds, cutoff); err != nil {
		return err
	}
	if err := r.deleteAll(ctx, &log.expiredHolds, skewedHolds, micros(now.Add(24*time.Hour)), cutoff); err != nil {
		return err
	}
	return r.deleteAll(ctx, &log.expiredActs, expiredActs, cutoff, micros(now.Add(-longestAcknowledgement)),
		[]byte(recipes.ActAcknowledge), []byte(recipes.ActUnacknowledge), []byte(timeText(now)))
}

const (
	// maxProbation is the longest time for which a clock stays untrusted.
	maxProbation = 24 * time.Hour
	// maxDrift is the largest difference between the wall clock and the monotonic clock, from one pass to the next,
	// that does not count as a jump.
	maxDrift = 5 * time.Minute
)

// A clockGuard detects jumps of the wall clock.
type clockGuard struct {
	origin time.Time     // the wall clock minus the uptime, at the latest pass
	since  time.Duration // the uptime at the latest jump
}

// stableFor returns how long the wall clock has run without a jump.
func (g *clockGuard) stableFor(now time.Time, uptime time.Duration) time.Duration {
	origin := now.Round(0).Add(-uptime)
	if !g.origin.IsZero() && origin.Sub(g.origin).Abs() > maxDrift {
		g.since = uptime
	}
	g.origin = origin
	return uptime - g.since
}

// trustClock reports whether now is reliable enough for deleting history. A clock that has jumped far ahead makes the
// whole history look expired, and the jump may predate this process. A clock must therefore either run without a jump
// for a probation period, or be confirmed by history from shortly before that period. Newer rows prove nothing, because
// the same clock may have written them.
func (r *Record) trustClock(ctx context.Context, now time.Time, uptime time.Duration) (bool, error) {
	keep := r.options.Keep
	probation := min(keep/2, maxProbation)
	stable := r.trimmer.clock.stableFor(now, uptime)
	if stable >= probation {
		return true, nil
	}
	const evidence = `SELECT
	EXISTS (SELECT 1 FROM lockctl_holds WHERE since BETWEEN $1 AND $2) OR EXISTS (SELECT 1 FROM lockctl_acts WHERE at BETWEEN $1 AND $2),
	EXISTS (SELECT 1 FROM lockctl_holds WHERE since < $3 AND since + ended < $3) OR EXISTS (SELECT 1 FROM lockctl_acts WHERE at < $3)`
	var confirmed, expired bool
	until := now.Add(-probation)
	from := until.Add(-keep / 4)
	if err := r.queryRow(ctx, evidence, []any{micros(from), micros(until), micros(now.Add(-keep))}, &confirmed, &expired); err != nil {
		return false, err
	}
	if expired && !confirmed {
		r.trimmer.log.warn("clock", "postponing the deletion of history older than keep=%s for up to %s: nothing was recorded "+
			"between %s and %s, so the system clock may have jumped ahead; check that the time is now %s",
			durationText(keep), durationText((probation - stable).Round(time.Second)), timeText(from), timeText(until), timeText(now))
	}
	return confirmed, nil
}
