package ui

import (
	"slices"
	"strings"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// maxDescribedWaits limits the waits that the description of a deadlock lists.
const maxDescribedWaits = 5

// deadlocks returns the deadlocks of a backend that match the filter.
func (r *TimelineReport) deadlocks(b BackendPast) []history.Deadlock {
	f := r.Filter
	matches := func(w recipes.NestedWait) bool {
		onHost := f.Host == "" || strings.EqualFold(w.Waiter.Host, f.Host) || strings.EqualFold(w.Holder.Host, f.Host)
		ofKind := f.Kind == "" || f.Kind == recipes.KindLock || slices.ContainsFunc(r.Lanes, func(l record.Lane) bool {
			return l.Backend == b.Name && l.Name == w.Name && l.Kind.Family() == recipes.KindLock
		})
		return strings.HasPrefix(w.Name, f.Prefix) && onHost && ofKind
	}
	return slices.DeleteFunc(slices.Clone(b.Deadlocks), func(d history.Deadlock) bool { return !slices.ContainsFunc(d.Waits, matches) })
}

// deadlockedFirst returns the lanes, starting with those of the locks that were part of a deadlock.
func (r *TimelineReport) deadlockedFirst() []record.Lane {
	var first, rest []record.Lane
	for _, l := range r.Lanes {
		if slices.ContainsFunc(r.Backends, func(b BackendPast) bool { return b.Name == l.Backend && len(b.deadlocksOf(laneObject(&l))) > 0 }) {
			first = append(first, l)
		} else {
			rest = append(rest, l)
		}
	}
	return append(first, rest...)
}

// deadlocksOf returns the deadlocks that an object was part of.
func (b BackendPast) deadlocksOf(o recipes.Object) (all []history.Deadlock) {
	for _, d := range b.Deadlocks {
		if d.Involves(o) {
			all = append(all, d)
		}
	}
	return all
}

// drawDeadlocks adds a row of bars below the track's other contents. backend is the backend's name.
func (t *track) drawDeadlocks(backend string, deadlocks []history.Deadlock) {
	if len(deadlocks) == 0 {
		return
	}
	y, drawn := trackPadding, -1.0
	if len(t.Bars) > 0 || len(t.Marks) > 0 || t.Summary != nil {
		y = t.Height - trackPadding + barSpacing
	}
	for _, d := range deadlocks {
		from := min(max(t.position(d.From), 0), 100-2*minBarWidth)
		to := max(min(t.position(d.Until), 100), from+2*minBarWidth)
		if to < drawn+minBarWidth { // earlier bars would hide it
			continue
		}
		bar := timeBar{
			X: percent(from), Width: percent(to - from), Y: y, Height: barHeight, Class: "deadlock",
			Title: formatUTC(d.From) + ": deadlock: " + describeDeadlockPast(d).plain(), Href: t.site.deadlockHistory(backend, d),
		}
		if to-from >= minLabelWidth {
			bar.Label = "deadlock"
		}
		t.Bars, drawn = append(t.Bars, bar), to
	}
	t.Height, t.classes["deadlock"] = y+barHeight+trackPadding, true
}

// deadlockHistory returns the URL of the history of a deadlock's first lock, around the time of the deadlock.
func (s Site) deadlockHistory(backend string, d history.Deadlock) string {
	base := s.historyOf(backend, recipes.Object{Kind: recipes.KindLock, Name: d.Waits[0].Name})
	if base == "" {
		return ""
	}
	return base + periodQuery(d.Scale(2))
}

func (s Site) deadlockEvent(backend string, d history.Deadlock) timelineEvent {
	var names []string
	for _, w := range d.Waits[:min(len(d.Waits), maxDescribedWaits)] {
		names = append(names, w.Name)
	}
	return timelineEvent{
		At: d.From, Class: "deadlock", Title: "Deadlock", Href: s.deadlockHistory(backend, d),
		Backend: backend, Object: newText(strings.Join(names, ", ")), Details: describeDeadlockPast(d),
	}
}

// describeDeadlockPast lists the waits of a deadlock, and how long it lasted.
func describeDeadlockPast(d history.Deadlock) (s sentence) {
	listed := d.Waits[:min(len(d.Waits), maxDescribedWaits)]
	for _, w := range listed {
		s = s.process(newOwnerView(w.Waiter)).text(" waited for ").quote(w.Name).text(", held by ").process(newOwnerView(w.Holder)).text("; ")
	}
	if len(listed) < d.Size {
		s = s.text("the cycle had %s; ", human.Count(d.Size, "wait"))
	}
	switch length := human.Duration(d.Length()); {
	case d.Active:
		return s.text("still deadlocked after %s", length)
	case d.Ended.IsZero():
		return s.text("it lasted at least %s, and its end was not recorded", length)
	case d.Ended.After(d.Until):
		return s.text("it lasted at least %s, and ended no later than ", length).on(d.Ended)
	default:
		return s.text("it lasted %s", length)
	}
}
