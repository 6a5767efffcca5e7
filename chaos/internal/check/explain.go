package check

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// The limits of Explain's output.
const (
	maxGroups       = 10
	maxExcerpts     = 3
	maxExcerptLines = 24
)

// Explain writes the violations in order, with times relative to the start of the history, which must be sorted. It groups
// the violations of one check on one object, and adds the events that led to the first few groups.
func Explain(w io.Writer, events []history.Event, violations []Violation) {
	type group struct{ check, object string }
	sizes := map[group]int{}
	var firsts []Violation
	for _, v := range slices.SortedStableFunc(slices.Values(violations), func(a, b Violation) int { return cmp.Compare(a.At, b.At) }) {
		key := group{v.Check, v.object()}
		sizes[key]++
		if sizes[key] == 1 {
			firsts = append(firsts, v)
		}
	}
	for i, v := range firsts[:min(len(firsts), maxGroups)] {
		fmt.Fprintf(w, "VIOLATION %s%s: %s\n", v.Check, occurrence(events, v, sizes[group{v.Check, v.object()}]), v.Text)
		if i < maxExcerpts {
			v.writeExcerpt(w, events)
		}
	}
	if len(firsts) > maxGroups {
		fmt.Fprintf(w, "groups of violations that are not shown: %d\n", len(firsts)-maxGroups)
	}
}

// occurrence describes when and how often a violation occurred.
func occurrence(events []history.Event, v Violation, times int) (text string) {
	if v.At != 0 {
		text += fmt.Sprintf(" at %.3fs", (v.At - events[0].T).Seconds())
	}
	if times > 1 {
		text += fmt.Sprintf(" (first of %d)", times)
	}
	return text
}

// object returns the name of the object that v is about, or "".
func (v Violation) object() string {
	if len(v.ops) == 0 {
		return ""
	}
	return v.ops[0].name
}

func (v Violation) writeExcerpt(w io.Writer, events []history.Event) {
	var excerpt []history.Event
	frozen := map[string]bool{}
	for _, e := range events {
		if e.Type == history.Unfreezing && !frozen[e.Name] { // workers also unfreeze as a precaution
			continue
		}
		if e.Type == history.Frozen || e.Type == history.Unfreezing {
			frozen[e.Name] = e.Type == history.Frozen
		}
		if slices.ContainsFunc(v.ops, func(o *op) bool { return o.concerns(e, v.At) }) {
			excerpt = append(excerpt, e)
		}
	}
	const head = maxExcerptLines / 3
	omitted := max(0, len(excerpt)-maxExcerptLines)
	for i, e := range excerpt {
		switch {
		case i < head || i >= head+omitted:
			fmt.Fprintf(w, "  %s\n", e.Format(events[0].T))
		case i == head:
			fmt.Fprintf(w, "  (events omitted: %d)\n", omitted)
		}
	}
}

// faultLeadTime is how long before an operation an excerpt starts to show faults and operators' actions.
const faultLeadTime = 2 * time.Second

// concerns reports whether e is a step of o, or a fault or an operator's action that may have affected o by the given time.
func (o *op) concerns(e history.Event, by time.Duration) bool {
	if (opKey{e.Proc, e.Op}) == o.key {
		return e.Kind != history.Register && (e.T <= by || e.Since == 0)
	}
	if e.T < o.called-faultLeadTime || cmp.Or(e.Since, e.T) > by {
		return false
	}
	if e.Kind == history.Operator && o.granted == never { // a waiter's entry is known only by its owner
		return e.Name == o.name && e.ID == o.key.proc
	}
	if e.Kind == history.Operator {
		return e.Type != history.Called && slices.ContainsFunc(o.breaks, func(b *breakAttempt) bool { return b.Proc == e.Proc && b.Op == e.Op })
	}
	switch e.Type {
	case history.Upgraded: // even a failed upgrade affects the other readers
		return e.Name == o.name && o.weakestMode() == shared && e.T > o.granted
	case history.Canceling, history.Canceled, history.Granted, history.Failed, history.Release:
		return o.hasID() && e.ID == o.id
	case history.Frozen, history.Unfreezing:
		return strings.HasPrefix(o.name, strings.TrimSuffix(e.Name, "*"))
	case history.FaultBegin, history.FaultEnd, history.Killed, history.Paused, history.Stalled, history.Expired, history.ClockStepped:
		return e.Proc == "" || e.Proc == o.key.proc
	}
	return false
}
