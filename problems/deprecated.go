package problems

import (
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// Look is the former name of [Evaluate].
//
// Deprecated: Use [Evaluate] instead.
func Look(rules []Rule, source Source, objects []recipes.Object, now time.Time) []Problem {
	return Evaluate(rules, source, objects, now)
}

// Matters is the former name of [Relevant].
//
// Deprecated: Use [Relevant] instead.
func Matters(h recipes.HoldRecord) bool { return Relevant(h) }

// Anew is the former name of [Monitor.Resync].
//
// Deprecated: Use [Monitor.Resync] instead.
func (m *Monitor) Anew(now time.Time, report func()) { m.Resync(now, report) }
