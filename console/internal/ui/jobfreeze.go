package ui

import (
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// jobFreeze returns the longest freeze that covers the snapshot's object if that is a job, or nil. The job's own state
// mentions a freeze only once a run is due.
func (p *Pages) jobFreeze(backends []live.Backend, s *live.Snapshot) (longest *recipes.Freeze) {
	for _, b := range backends {
		if b.Name != s.Backend.Name || s.Object.Kind != recipes.KindJob {
			continue
		}
		freezes, _ := p.Freezes(b)
		for _, f := range freezes {
			longer := longest == nil || f.Until.IsZero() || !longest.Until.IsZero() && f.Until.After(longest.Until)
			if longer && f.Covers(recipes.KindJob, s.Object.Name) {
				longest = &f
			}
		}
	}
	return longest
}
