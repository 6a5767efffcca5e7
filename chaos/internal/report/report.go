//go:build linux

package report

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/chaos/internal/history"
)

// A Page holds the data for a report.
type Page struct {
	Engine      string
	Command     string // the command that repeats the run
	Seed        uint64
	Duration    time.Duration
	Facts       []Fact
	Events      []history.Event // sorted by time
	Result      check.Result
	Registers   []Fact
	Unsupported []string // faults that the machine or store does not support
	Omitted     []string // faults that do not apply to a single server
}

// A Fact is a table row with a name and a value.
type Fact struct{ Name, Value string }

//go:embed page.html.tmpl
var pageTemplate string

// Write writes the report as HTML.
func (p Page) Write(w io.Writer) error {
	t, err := template.New("page").Parse(pageTemplate)
	if err != nil {
		return err
	}
	v := newView(p.Events)
	for _, violation := range p.Result.Violations {
		if violation.At > 0 { // some violations have no time
			v.marks = append(v.marks, violation.At)
		}
	}
	return t.Execute(w, struct {
		Page
		Passed                   bool
		Counts                   []Fact
		Faults                   []faultRow
		Timeline, Holders, Waits template.HTML
		First                    []finding
		Notes                    []Fact
		Total                    int
		Around                   []Fact
	}{
		Page: p, Passed: len(p.Result.Violations) == 0,
		Counts: p.counts(), Faults: v.faultRows(),
		Timeline: v.faults(), Holders: v.holders(), Waits: v.waits(),
		First: v.findings(p.Result.Violations[:min(len(p.Result.Violations), 50)]),
		Notes: v.notes(), Total: total(p.Result.Counts.Faults), Around: p.around(),
	})
}

func total(counts map[string]int) (n int) {
	for _, each := range counts {
		n += each
	}
	return n
}

func sortedCounts(counts map[string]int) []Fact {
	var facts []Fact
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		facts = append(facts, Fact{name, fmt.Sprint(counts[name])})
	}
	return facts
}

func (p Page) counts() []Fact {
	c := p.Result.Counts
	facts := []Fact{
		{"Operations started", fmt.Sprint(c.Operations)},
		{"Grants", fmt.Sprint(total(c.Grants))},
	}
	for _, f := range sortedCounts(c.Grants) {
		facts = append(facts, Fact{"Grants: " + f.Name, f.Value})
	}
	return append(facts,
		Fact{"Operations that failed, timed out or were rejected", fmt.Sprint(total(c.Failures))},
		Fact{"Operations pending when their process was killed", fmt.Sprint(c.Killed)},
		Fact{"Lost holds that the holder detected", fmt.Sprint(c.Lost)},
		Fact{"Holds and queue entries that operators broke", fmt.Sprint(c.Broken)},
		Fact{"Permitted overlaps while the previous holder was not running", fmt.Sprint(c.PermittedOverlaps)},
		Fact{"Register accesses rejected because of a stale fencing token", fmt.Sprint(c.FenceRejections)},
		Fact{"Releases that were unconfirmed or came after the hold was lost", fmt.Sprint(c.LateReleases)},
		Fact{"Calls that failed with \"backend unavailable\" while no fault was active", fmt.Sprint(c.Unavailable)},
		Fact{"Interruptions because a former etcd leader revoked live sessions (stock profile)", fmt.Sprint(c.Revoked)},
		Fact{"Fault injections that failed and were retried", fmt.Sprint(c.FailedFaults)},
		Fact{"Server resynchronizations after data loss", fmt.Sprint(c.Resyncs)},
		Fact{"Items put into queues", fmt.Sprint(c.Items)},
		Fact{"Operations checked for linearizability", fmt.Sprint(c.ModelOps)},
		Fact{"Worker stalls (paused or starved of CPU)", fmt.Sprint(c.Stalls)},
		Fact{"Longest stall", c.MaxStall.Round(time.Millisecond).String()},
		Fact{"Recoveries after faults", fmt.Sprint(len(c.Recoveries))},
		Fact{"Longest recovery time", c.MaxRecovery.Round(time.Millisecond).String()},
	)
}

// around returns the events just before and after the first violation.
func (p Page) around() []Fact {
	const before, after = 300, 100
	if len(p.Result.Violations) == 0 || p.Result.Violations[0].At == 0 {
		return nil
	}
	at := p.Result.Violations[0].At
	i, _ := slices.BinarySearchFunc(p.Events, at, func(e history.Event, at time.Duration) int { return cmp.Compare(e.T, at) })
	var facts []Fact
	for _, e := range p.Events[max(0, i-before):min(len(p.Events), i+after)] {
		facts = append(facts, Fact{(e.T - at).String(), describe(e)})
	}
	return facts
}

func describe(e history.Event) string {
	text := fmt.Sprintf("%s %s %s %s", e.Proc, e.Type, e.Kind, e.Name)
	if e.Op != 0 {
		text += fmt.Sprintf(" op %d", e.Op)
	}
	if e.Token != 0 {
		text += fmt.Sprintf(" token %d", e.Token)
	}
	if e.ID != "" {
		text += " " + e.ID
	}
	if e.Err != "" {
		text += ": " + e.Err
	}
	return text
}
