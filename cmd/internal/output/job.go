package output

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// WriteJobState writes the state of a job in the selected format.
func WriteJobState(env *cmdutil.Env, header Header, s job.State) error {
	if env.JSON() {
		return WriteJSON(env, newJobStateJSON(header, s))
	}
	return writeJobText(env.Stdout, header.Name, s, time.Now())
}

// jobStateJSON is the output of "lockctl job --state -o json".
type jobStateJSON struct {
	Header
	// Schedule is an interval, such as "@every 1h0m0s", or "CRON_TZ=" followed by a time zone and a cron expression. It
	// is omitted if no process has run the job.
	Schedule  string    `json:"schedule,omitempty"`
	Completed time.Time `json:"completed,omitzero"` // the most recent completed tick
	// Next is the next tick. It is in the past if no process has started it yet, or if the attempt in "current" is
	// delaying it.
	Next    time.Time `json:"next,omitzero"`
	Running bool      `json:"running"` // true if the attempt in "current" is running
	// Current is the attempt for an unfinished tick: it is running, it is waiting for a retry, or its process died.
	Current *attemptJSON     `json:"current,omitempty"`
	Last    *attemptJSON     `json:"last,omitempty"`   // the scheduled attempt that ended most recently
	Holder  *statejson.Entry `json:"holder,omitempty"` // the process that holds the job's lock
	Waiting int              `json:"waiting"`          // the number of processes waiting for the job's lock

	Pause     *job.Paused     `json:"pause,omitempty"`     // the job's pause
	Frozen    *recipes.Freeze `json:"frozen,omitempty"`    // the freeze that is keeping a due run from starting
	Requested *job.Trigger    `json:"requested,omitempty"` // the request for a manual run that has not started
	Manual    *attemptJSON    `json:"manual,omitempty"`    // the manual run that is in progress, or whose process died
	// Recent are the last 10 attempts that ended, including manual ones, newest first.
	Recent []*attemptJSON `json:"recent,omitempty"`
}

// attemptJSON is one attempt to run a tick.
type attemptJSON struct {
	Tick    time.Time     `json:"tick"`              // the scheduled time of the tick
	Attempt int           `json:"attempt"`           // the attempt number, starting at 1
	Missed  int           `json:"missed,omitempty"`  // the number of missed ticks that this run covers
	Token   string        `json:"token"`             // the fencing token
	Session string        `json:"session"`           // the session of the process that ran the attempt
	By      recipes.Owner `json:"by"`                // the process that ran the attempt
	Started time.Time     `json:"started"`           // when the attempt started, by that process's clock
	Ended   time.Time     `json:"ended,omitzero"`    // when the attempt ended, by that process's clock
	Outcome string        `json:"outcome,omitempty"` // "completed", "failed" or "abandoned"
	Error   string        `json:"error,omitempty"`   // why the attempt failed

	ExitCode *int `json:"exit_code,omitempty"` // the command's exit code
	// Output is the end of a failed command's standard error, or what --store-output selects.
	// It is present only in "recent" and for "job run --wait".
	Output  string       `json:"output,omitempty"`
	Trigger *job.Trigger `json:"trigger,omitempty"` // the request, for a manual run
}

func newJobStateJSON(header Header, s job.State) jobStateJSON {
	out := jobStateJSON{
		Header: header, Schedule: s.Schedule, Completed: s.Completed, Next: s.Next,
		Running: s.Running, Current: newAttemptJSON(s.Current), Last: newAttemptJSON(s.Last), Waiting: s.Waiting,
		Pause: s.Pause, Frozen: s.Frozen, Requested: s.Requested, Manual: newAttemptJSON(s.Manual),
	}
	for _, a := range s.Recent() {
		out.Recent = append(out.Recent, newAttemptJSON(&a))
	}
	if s.Holder != nil {
		holder := statejson.NewEntry(*s.Holder)
		out.Holder = &holder
	}
	return out
}

func newAttemptJSON(a *job.Attempt) *attemptJSON {
	if a == nil {
		return nil
	}
	return &attemptJSON{
		Tick: a.Tick, Attempt: a.Attempt, Missed: a.Missed, Token: statejson.Token(a.Token), Session: a.Session,
		By: a.By, Started: a.Started, Ended: a.Ended, Outcome: string(a.Outcome), Error: a.Error,
		ExitCode: a.ExitCode, Output: a.Output, Trigger: a.Manual,
	}
}

// writeJobText writes the state of a job as text.
func writeJobText(w io.Writer, name string, s job.State, now time.Time) error {
	if s.Schedule == "" && s.Holder == nil {
		_, err := fmt.Fprintf(w, "%s has never run\n", termtext.Escape(name))
		return err
	}
	running := "no"
	switch c := s.Current; {
	case s.RunningManually():
		running = fmt.Sprintf("manual run since %s, by %s, requested by %s", Time(s.Manual.Started), s.Manual.By, Operator(s.Manual.Manual.By))
	case s.Running:
		running = fmt.Sprintf("tick %s since %s, attempt %d, by %s", Time(c.Tick), Time(c.Started), c.Attempt, c.By)
		if !s.Next.IsZero() && s.Next.Before(now) {
			running += "; this run is delaying the next tick (see --max-run)"
		}
	case s.Manual != nil:
		running = fmt.Sprintf("no; %s abandoned the manual run that started at %s", s.Manual.By, Time(s.Manual.Started))
	case c != nil:
		running = fmt.Sprintf("no; tick %s is unfinished after attempt %d by %s", Time(c.Tick), c.Attempt, c.By)
	}
	last := "none"
	if l := s.Last; l != nil {
		last = l.String()
	} else if len(s.Recent()) > 0 {
		last = "none, apart from manual runs"
	}
	holder := "none"
	if s.Holder != nil {
		holder = fmt.Sprintf("%s, %s", s.Holder.Owner, human.Count(s.Waiting, "waiter"))
	}
	fields := [][2]string{
		{"job", name}, {"schedule", s.Schedule}, {"completed", timeOr(s.Completed, "none")}, {"last", last},
		{"running", running}, {"next", timeOr(s.Next, "none")}, {"holder", holder},
	}
	if p := s.Pause; p != nil {
		fields = append(fields, [2]string{"paused", withReason("by "+Operator(p.By)+" "+UntilText(p.Until, now, "it is resumed"), p.Reason)})
	}
	if f := s.Frozen; f != nil {
		fields = append(fields, [2]string{"frozen", strings.TrimPrefix(FreezeText(*f, name, now), "frozen ")})
	}
	if t := s.Requested; t != nil {
		fields = append(fields, [2]string{"requested", withReason("a manual run, by "+Operator(t.By), t.Reason)})
	}
	if err := writeFields(w, fields); err != nil {
		return err
	}
	return writeRecentRuns(w, s.Recent())
}

// writeRecentRuns writes a table of runs, and the output of the latest one that did not complete.
func writeRecentRuns(w io.Writer, runs []job.Attempt) error {
	err := writeTables(w, table[job.Attempt]{rows: runs, columns: []column[job.Attempt]{
		{header: "STARTED", cell: func(a job.Attempt) string { return Time(a.Started) }},
		{header: "TOOK", right: true, cell: func(a job.Attempt) string {
			if a.Ended.IsZero() {
				return "unknown"
			}
			return human.CompactPrecise(a.Ended.Sub(a.Started))
		}},
		{header: "OUTCOME", cell: func(a job.Attempt) string { return clipCell(string(a.Outcome)) }},
		{header: "EXIT", right: true, hideIfEmpty: true, cell: func(a job.Attempt) string {
			if a.ExitCode == nil {
				return ""
			}
			return strconv.Itoa(*a.ExitCode)
		}},
		{header: "BY", cell: func(a job.Attempt) string { return clipCell(a.By.String()) }},
		{header: "REQUESTED BY", hideIfEmpty: true, cell: func(a job.Attempt) string {
			if a.Manual == nil {
				return ""
			}
			return clipCell(withReason(Operator(a.Manual.By), a.Manual.Reason))
		}},
	}}.render())
	i := slices.IndexFunc(runs, func(a job.Attempt) bool { return a.Outcome != job.Completed && a.Output != "" })
	if err != nil || i < 0 {
		return err
	}
	_, err = fmt.Fprintf(w, "\noutput of the run that started at %s:\n%s", Time(runs[i].Started), indentOutput(runs[i].Output))
	return err
}

// indentOutput escapes and indents the output of a run.
func indentOutput(output string) (text string) {
	for line := range strings.Lines(output) {
		text += "  " + termtext.Escape(strings.TrimRight(line, "\r\n")) + "\n"
	}
	return text
}

// jobRunJSON is the output of "lockctl job run -o json".
type jobRunJSON struct {
	Header
	attemptJSON
}

// WriteJobRun writes a manual run. As text, it writes only the outcome of a run that was awaited, to standard error.
func WriteJobRun(env *cmdutil.Env, header Header, a job.Attempt, awaited bool) error {
	if env.JSON() {
		return WriteJSON(env, jobRunJSON{header, *newAttemptJSON(&a)})
	}
	if !awaited {
		return nil
	}
	_, err := io.WriteString(env.Stderr, indentOutput(a.Output))
	env.Logf("job %q: %s", header.Name, a)
	return err
}
