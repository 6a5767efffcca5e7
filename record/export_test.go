package record

import (
	"context"
	"time"
)

// TrimAt runs the pass that Follow runs periodically, with the given wall clock and time since Open.
func (r *Record) TrimAt(ctx context.Context, now time.Time, uptime time.Duration) error {
	return r.trim(ctx, now, uptime)
}

// Trim runs a pass with a trusted clock, as if the previous pass had been long ago.
func (r *Record) Trim(ctx context.Context, now time.Time) error {
	r.trimmer.clock = clockGuard{}
	return r.trim(ctx, now, r.trimmer.log.uptime+maxProbation)
}

// Expand returns a statement as it is sent to the database.
func (d Dialect) Expand(statement string) string { return d.rebind(statement) }

// SetSortLimit overrides the maximum number of holds that a query sorts.
func (r *Record) SetSortLimit(n int) { r.sortLimit = n }

// UseTinyRollups makes a few hundred holds fill many segments and blocks. Queries that match fewer than exact holds
// prefer details to summaries.
func (r *Record) UseTinyRollups(exact int64) {
	r.sizes = rollupSizes{minSegment: 20, maxSegment: 60, block: 8, exact: exact}
}

// RollUp runs the pass that Follow runs periodically. With a zero slice, it builds at most one segment.
func (r *Record) RollUp(ctx context.Context, slice time.Duration) (done bool, err error) {
	return r.rollUp(ctx, time.Now(), true, slice)
}

// SuspendRollups stops Follow from maintaining the rollups, as in earlier releases.
func (r *Record) SuspendRollups() {
	r.roller.nextPass, r.roller.backoff = time.Now().Add(time.Hour), rollupInterval
}

// RollUpAsScheduled runs the next scheduled pass without waiting for it.
func (r *Record) RollUpAsScheduled(ctx context.Context) {
	r.roller.nextPass = time.Time{}
	r.rollUpIfDue(ctx)
}

// SetLaneLimit overrides how many objects get a lane in a timeline's first scan.
func (r *Record) SetLaneLimit(n int) { r.laneLimit = n }
