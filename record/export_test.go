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

// SetSortLimit overrides the maximum number of holds that a query sorts.
func (r *Record) SetSortLimit(n int) { r.sortLimit = n }
