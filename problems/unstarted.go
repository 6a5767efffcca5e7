package problems

import (
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// Unstarted is like [recipes.Object.Unstarted], but also recognizes the first candidate of an election that has not taken
// over.
func Unstarted(o recipes.Object) (_ recipes.Entry, ok bool) {
	if o.Kind == recipes.KindElection && o.Holding > 0 && !o.Entries[0].IsLegacy() {
		return o.Entries[0], !hasLeader(o)
	}
	return o.Unstarted()
}

// A handoff is the turn of an entry whose owner has not started yet.
type handoff struct {
	entry string
	since time.Time // when the monitor first saw it
}

// trackHandoff updates s.handoff. The store does not record when a turn began, so the monitor counts from its own observation.
func (s *objectState) trackHandoff(wasStale bool, now time.Time) {
	switch e, ok := Unstarted(s.object); {
	case s.stale:
	case !ok:
		s.handoff = nil
	case s.handoff == nil || s.handoff.entry != e.ID || wasStale && len(s.open) == 0: // an outage delays the owner too
		s.handoff = &handoff{e.ID, now}
	}
}

// findNotStarted evaluates a turn that began at the given time. If that is zero, it counts from when the owner joined the wait
// queue, and the finding claims no duration.
func (r Rule) findNotStarted(o recipes.Object, since time.Time) (finding, bool) {
	r, applies := r.forName(o.Name)
	e, ok := Unstarted(o)
	if !applies || !ok || !r.appliesToKind(o.Kind) {
		return finding{}, false
	}
	text := func() string {
		return ownerText(e) + " has reached the front of the wait queue, but has not started; it may have missed its turn"
	}
	f := finding{since: since, from: since.Add(r.LongerThan), text: text, rule: r, kind: o.Kind, name: o.Name}
	if since.IsZero() {
		f.from = e.Since.Add(r.LongerThan)
	}
	return f, true
}
