package history

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// labels replaces the stored names of event types that would be unclear on their own.
var labels = map[EventType]EventType{
	Lost: "lost", Downgraded: "downgrade", Upgraded: "upgrade", Release: "releasing", FaultBegin: "fault", FaultEnd: "fault ends",
	Recovered: "recovered", Violation: "violation", Opening: "reading", Opened: "read",
}

// operatorLabels describes the steps of an operator's action.
var operatorLabels = map[EventType]EventType{
	Called: "operator inspects", Asking: "operator requests the release of", Breaking: "operator breaks",
	Granted: "operator succeeded on", Failed: "operator failed on",
}

// Format returns the event as one line of text, with times in seconds since start.
func (e Event) Format(start time.Duration) string {
	var b strings.Builder
	add := func(present bool, format string, value any) {
		if present {
			fmt.Fprintf(&b, format, value)
		}
	}
	who := cmp.Or(e.Proc, "all")
	if e.Op != 0 {
		who += fmt.Sprint(" op ", e.Op)
	}
	what, id := cmp.Or(labels[e.Type], e.Type), " id=%s"
	if e.Kind == Operator {
		what, id = cmp.Or(operatorLabels[e.Type], what), " owner=%s"
	}
	fmt.Fprintf(&b, "%8.3fs  %-13s  %s", (e.T - start).Seconds(), who, what)
	add(e.Op != 0 && e.Kind != "" && e.Kind != Operator, " %s", e.Kind)
	add(e.Name != "", " %q", e.Name)
	add(e.Via != "" && (e.Type == Called || e.Type == Breaking), " via %s", e.Via)
	add(e.ID != "", id, e.ID)
	add(e.IDs != nil, " ids=%v", e.IDs)
	add(e.Token != 0, " token=%d", e.Token)
	add(e.Build != 0, " build=%d", e.Build)
	add(e.Reused, " reused=%t", e.Reused)
	add(e.Keyed, " keyed=%t", e.Keyed)
	add(e.N != 0, " n=%d", e.N)
	add(e.Value != 0, " value=%d", e.Value)
	add(e.Step != 0, " by %v", e.Step)
	add(e.Since != 0, " started=%.3fs", (e.Since - start).Seconds())
	add(e.Until != 0, " until=%.3fs", (e.Until - start).Seconds())
	add(e.Err != "", ": %s", e.Err)
	return b.String()
}
