package ui

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/job"
)

const maxRuns = 10 // ended runs; package job stores no more

// A run is an attempt of a job.
type run struct{ job.Attempt }

// runsOf returns a job's runs, newest first, including one that is in progress.
func runsOf(s job.State) (runs []run) {
	unfinished := func(a *job.Attempt, alive bool) {
		if a == nil || a.Outcome != job.Running { // an attempt that awaits a retry has ended
			return
		}
		r := run{*a}
		if !alive { // only the next holder records the outcome
			r.Outcome, r.Error = job.Abandoned, "the process died or lost the lock"
		}
		runs = append(runs, r)
	}
	unfinished(s.Manual, s.RunningManually())
	unfinished(s.Current, s.Running)
	ended := s.Recent()
	if len(ended) == 0 && s.Last != nil { // an older version keeps no list
		ended = []job.Attempt{*s.Last}
	}
	for _, a := range ended[:min(len(ended), maxRuns)] {
		runs = append(runs, run{a})
	}
	return runs
}

// lastEnded returns the scheduled or manual run that ended last, or nil.
func lastEnded(s job.State) *run {
	for _, r := range runsOf(s) {
		if r.Outcome != job.Running {
			return &r
		}
	}
	return nil
}

// word returns the outcome for CSS classes. Other processes can store any text as the outcome.
func (r run) word() string {
	switch r.Outcome {
	case job.Running:
		return "running"
	case job.Completed, job.Abandoned:
		return string(r.Outcome)
	}
	return "failed"
}

func (r run) failed() bool { return r.Outcome != job.Running && r.Outcome != job.Completed }

// result returns the outcome, and the exit code of a failure.
func (r run) result() string {
	if r.ExitCode != nil && r.failed() {
		return fmt.Sprintf("%s (exit code %d)", r.word(), *r.ExitCode)
	}
	return r.word()
}

// duration returns how long the run took, or "" if that is unknown.
func (r run) duration() string {
	if r.Ended.IsZero() {
		return ""
	}
	return human.Duration(r.Ended.Sub(r.Started))
}

// summary returns the result and the duration.
func (r run) summary() string {
	if r.duration() == "" {
		return r.result()
	}
	return r.result() + " after " + r.duration()
}

// key identifies the run among the rows of a table.
func (r run) key() string {
	return fmt.Sprintf("%d-%d-%d", r.Token, r.Started.UnixNano(), r.Attempt.Attempt)
}

// trigger describes what started the run.
func (r run) trigger() (s sentence) {
	switch {
	case r.Manual == nil && r.Attempt.Attempt > 1:
		return s.text("retry (attempt %d)", r.Attempt.Attempt)
	case r.Manual == nil:
		return s.text("schedule")
	case r.Manual.Reason == "":
		return s.text("requested by ").person(r.Manual.By)
	}
	return s.text("requested by ").person(r.Manual.By).text(": ").quote(r.Manual.Reason)
}

// problem returns the run's error, unless it only repeats the exit code.
func (r run) problem() string {
	if r.ExitCode != nil && r.Error == fmt.Sprintf("exit code %d", *r.ExitCode) {
		return ""
	}
	return newText(r.Error).Full
}

// colorCodes matches the escape sequences with which programs color their output.
var colorCodes = lazyregexp.New("\x1b\\[[0-9;]*m")

// output returns the run's output as lines of printable text.
func (r run) output() string {
	text := strings.NewReplacer("\r\n", "\n", "\t", "    ").Replace(colorCodes().ReplaceAllString(r.Output, ""))
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	for i, line := range lines {
		lines[i] = termtext.Escape(line)
	}
	return human.Clip(strings.Join(lines, "\n"), maxValue)
}

// A runStrip is the latest runs of a job, oldest first.
type runStrip []run

func newRunStrip(s job.State) runStrip {
	runs := runsOf(s)
	runs = runs[:min(len(runs), maxRuns)]
	slices.Reverse(runs)
	return runs
}

// label returns the strip's text alternative.
func (s runStrip) label() string {
	var words []string
	for _, r := range s {
		words = append(words, r.word())
	}
	return "Runs, oldest first: " + strings.Join(words, ", ")
}

// runsModel is the data of the table of runs on a job's page.
type runsModel struct {
	detailModel
	Runs        []run
	LastFailure int // an index in Runs, or -1
	HidesOutput bool
	History     string // the URL of the history page, or ""
}

// jobPast returns the runs and the processes of a job.
func jobPast(site Site, v View, s *live.Snapshot, now time.Time) templ.Component {
	limit := maxTableRows
	if v.ShowAll {
		limit = math.MaxInt
	}
	m := runsModel{detailModel: newDetailModel(s, now, limit), HidesOutput: v.Viewer.ValuesRefusal != ""}
	if !m.isJob() {
		return templ.NopComponent
	}
	m.Runs = runsOf(m.job)
	m.LastFailure = slices.IndexFunc(m.Runs, run.failed)
	if v.Viewer.History != nil {
		m.History = site.history(v.Backend, s.Object)
	}
	return jobRuns(m)
}

// lacksOutput reports whether the i-th run is a failure whose output a user would look for in vain.
func (m runsModel) lacksOutput(i int) bool {
	return i == m.LastFailure && !m.HidesOutput && m.Runs[i].Output == ""
}
