package webhook

import (
	"time"

	"github.com/lockctl/lockctl/problems"
)

// The sessions that one cause ends expire over several seconds. A chat message therefore waits until no loss has been
// added for settleDelay, but no longer than maxSettle times that.
const (
	settleDelay = 15 * time.Second
	maxSettle   = 4
)

// A topic is a notification or, for a chat, all notifications about the start or the resolution of one cause's problems.
type topic []*pending

type topicID struct {
	problem, cause string // one is set
	resolved       bool
}

func topicOf(p problems.Problem, resolved bool) topicID {
	if p.Cause != nil {
		return topicID{cause: p.Cause.ID, resolved: resolved}
	}
	return topicID{problem: p.ID, resolved: resolved}
}

// due returns when the topic may be sent.
func (t topic) due(settle time.Duration) (at time.Time) {
	first, last := t[0].added, t[0].added
	for _, p := range t {
		if p.added.Before(first) {
			first = p.added
		}
		last, at = later(last, p.added), later(at, p.notBefore)
	}
	if t[0].Problem.Cause == nil && !t[0].CausePending {
		return at
	}
	return later(at, first.Add(min(last.Sub(first)+settle, maxSettle*settle)))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
