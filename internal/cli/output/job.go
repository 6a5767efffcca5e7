package output

import (
	"fmt"
	"io"
	"time"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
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
	Schedule  string           `json:"schedule,omitempty"`
	Completed time.Time        `json:"completed,omitzero"`
	Next      time.Time        `json:"next,omitzero"`
	Running   bool             `json:"running"`
	Current   *attemptJSON     `json:"current,omitempty"`
	Last      *attemptJSON     `json:"last,omitempty"`
	Holder    *statejson.Entry `json:"holder,omitempty"`
	Waiting   int              `json:"waiting"`
}

// attemptJSON is one attempt to run a tick.
type attemptJSON struct {
	Tick    time.Time     `json:"tick"`
	Attempt int           `json:"attempt"`
	Missed  int           `json:"missed,omitempty"`
	Token   string        `json:"token"`
	Session string        `json:"session"`
	By      recipes.Owner `json:"by"`
	Started time.Time     `json:"started"`
	Ended   time.Time     `json:"ended,omitzero"`
	Outcome string        `json:"outcome,omitempty"`
	Error   string        `json:"error,omitempty"`
}

func newJobStateJSON(header Header, s job.State) jobStateJSON {
	out := jobStateJSON{
		Header: header, Schedule: s.Schedule, Completed: s.Completed, Next: s.Next,
		Running: s.Running, Current: newAttemptJSON(s.Current), Last: newAttemptJSON(s.Last), Waiting: s.Waiting,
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
	case s.Running:
		running = fmt.Sprintf("tick %s since %s, attempt %d, by %s", Time(c.Tick), Time(c.Started), c.Attempt, c.By)
		if !s.Next.IsZero() && s.Next.Before(now) {
			running += "; this run is delaying the next tick (see --max-run)"
		}
	case c != nil:
		running = fmt.Sprintf("no; tick %s is unfinished after attempt %d by %s", Time(c.Tick), c.Attempt, c.By)
	}
	last := "none"
	if l := s.Last; l != nil {
		last = l.String()
	}
	holder := "none"
	if s.Holder != nil {
		holder = fmt.Sprintf("%s, %s", s.Holder.Owner, human.Count(s.Waiting, "waiter"))
	}
	return writeFields(w, [][2]string{
		{"job", name}, {"schedule", s.Schedule}, {"completed", timeOr(s.Completed, "none")}, {"last", last},
		{"running", running}, {"next", timeOr(s.Next, "none")}, {"holder", holder},
	})
}
