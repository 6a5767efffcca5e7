package ui

import (
	"fmt"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/problems"
)

// An attention counts the objects, deadlocks, causes and backends that have unacknowledged problems.
type attention struct {
	Count    int
	Critical bool // at least one of the problems is critical
}

func (a attention) titlePrefix() string {
	if a.Count == 0 {
		return ""
	}
	return fmt.Sprintf("(%d) ", a.Count)
}

// attention counts the problems of one backend, or of all if backend is "".
func (s *problemState) attention(backend string) (a attention) {
	for _, groups := range s.active {
		if worst := groups[0].Problems[0]; backend == "" || worst.Backend == backend {
			a.Count, a.Critical = a.Count+1, a.Critical || worst.Severity == problems.Critical
		}
	}
	return a
}

// A badge caches the part that shows an attention.
type badge struct {
	result *alerts.Result
	shown  attention
	part   *Part
}

// attentionPart returns the badge for a backend. The part is replaced only if it looks different. It must be called
// from within read.
func (p *Pages) attentionPart(tx live.Tx, backend string) *Part {
	b := p.badges[backend]
	if b.result != p.problems.result {
		if a := p.problems.attention(backend); b.part == nil || a != b.shown {
			b.shown, b.part = a, newPart("attention", tx.Revision, attentionBadge(a))
		}
		b.result = p.problems.result
		p.badges[backend] = b
	}
	return b.part
}
