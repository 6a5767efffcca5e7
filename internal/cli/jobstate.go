package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// jobState shows what is known of a job.
func (a *app) jobState(ctx context.Context, name string) (err error) {
	ctx, c, err := a.connect(ctx, briefly)
	if err != nil {
		return err
	}
	defer c.close(&err)
	s, err := job.Inspect(ctx, c.client, name)
	switch {
	case err != nil:
		return err
	case a.json():
		return a.writeJSON(newJobStateJSON(c.backend, c.client.Engine(), name, s))
	}
	return writeJobState(a.Stdout, name, s, time.Now())
}

// jobReset forgets what is known of a job, and waits for its holder to let go.
func (a *app) jobReset(ctx context.Context, name string) (err error) {
	ctx, c, err := a.connect(ctx, untilSignal)
	if err != nil {
		return err
	}
	defer c.close(&err)
	operator := a.operatorFor(ctx, c, recipes.KindJob, name)
	if err := job.Reset(ctx, c.client, name); err != nil {
		return err
	}
	operator.Note(ctx, recipes.Act{Do: recipes.ActReset, Kind: recipes.KindJob, Name: name})
	return nil
}

// jobStateJSON is what job --state writes.
type jobStateJSON struct {
	Backend   string           `json:"backend"`
	Engine    string           `json:"engine"`
	Name      string           `json:"name"`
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

func newJobStateJSON(b backend, engine, name string, s job.State) jobStateJSON {
	out := jobStateJSON{
		Backend: b.name(), Engine: engine, Name: name, Schedule: s.Schedule, Completed: s.Completed, Next: s.Next,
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

// writeJobState shows what is known of a job. Much of it was written by another process.
func writeJobState(w io.Writer, name string, s job.State, now time.Time) error {
	if s.Schedule == "" && s.Holder == nil {
		_, err := fmt.Fprintf(w, "%s has never run\n", termtext.Escape(name))
		return err
	}
	running := "no"
	switch c := s.Current; {
	case s.Running:
		running = fmt.Sprintf("tick %s since %s, attempt %d, by %s", moment(c.Tick), moment(c.Started), c.Attempt, c.By)
		if !s.Next.IsZero() && s.Next.Before(now) {
			running += "; this run is delaying the next tick (see --max-run)"
		}
	case c != nil:
		running = fmt.Sprintf("no; tick %s is unfinished after attempt %d by %s", moment(c.Tick), c.Attempt, c.By)
	}
	last := "none"
	if l := s.Last; l != nil {
		last = l.String()
	}
	holder := "none"
	if s.Holder != nil {
		holder = fmt.Sprintf("%s, %s", s.Holder.Owner, count(s.Waiting, "waiter"))
	}
	rows := [][2]string{
		{"job", name}, {"schedule", s.Schedule}, {"completed", known(s.Completed, "none")}, {"last", last},
		{"running", running}, {"next", known(s.Next, "none")}, {"holder", holder},
	}
	for _, row := range rows {
		if _, err := fmt.Fprintf(w, "%-9s  %s\n", row[0], termtext.Escape(row[1])); err != nil {
			return err
		}
	}
	return nil
}

// known is a moment, or what to say instead if there is none.
func known(t time.Time, otherwise string) string {
	if t.IsZero() {
		return otherwise
	}
	return moment(t)
}
