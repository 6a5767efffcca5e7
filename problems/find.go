package problems

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/when"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// A finding is that something meets the condition of a rule, at last from a moment on if it does not change.
type finding struct {
	rule  Rule // as it is for the name
	kind  recipes.Kind
	name  string
	since time.Time // that which lasts; zero if that is not known
	from  time.Time // when it becomes a problem; may be to come
	until time.Time // when it is none any more; zero if that depends on changes
	text  func() string
}

// problem is what was found.
func (f finding) problem(source Source, now time.Time) Problem {
	p := Problem{
		ID: id(f.rule.ID, source.Name, f.kind, f.name), Rule: f.rule.ID, Severity: f.rule.Severity,
		Backend: source.Name, Engine: source.Engine, Kind: string(f.kind), Name: f.name,
		Since: f.since.UTC(), Begun: f.from.UTC(), Text: f.text(),
	}
	if f.from.IsZero() {
		p.Begun = now.UTC()
	}
	return p
}

// Evaluate applies the rules to a current listing of objects and returns the problems, ordered as by [Sort].
// It does not detect [Leaderless], [Lost] or [BackendAway], which require a [Monitor].
func Evaluate(rules []Rule, source Source, objects []recipes.Object, now time.Time) []Problem {
	all := []Problem{}
	for _, o := range objects {
		for _, rule := range rules {
			if f, ok := rule.find(o); ok && !f.from.After(now) {
				all = append(all, f.problem(source, now))
			}
		}
	}
	Sort(all)
	return all
}

// lasting is the finding of what becomes a problem when it has lasted as long as the rule says.
func (r Rule) lasting(since time.Time, text func() string) (finding, bool) {
	return finding{since: since, from: since.Add(r.LongerThan), text: text}, !since.IsZero()
}

// find looks at an object without having seen it before.
func (r Rule) find(o recipes.Object) (f finding, ok bool) {
	if !r.forKind(o.Kind) {
		return finding{}, false
	}
	r, ok = r.forName(o.Name)
	if !ok {
		return finding{}, false
	}
	ok = false
	switch r.When {
	case Held:
		f, ok = r.held(o)
	case Waiting:
		f, ok = r.waiting(o)
	case ItemWaiting, DeadLetters:
		if s, is := o.State.(recipes.QueueState); is {
			f, ok = r.queue(s)
		}
	case JobFailed, JobLate:
		if s, err := job.StateOf(o); err == nil { // else what is stored is not a job's
			f, ok = r.job(s, o.HeldSince)
		}
	}
	f.rule, f.kind, f.name = r, o.Kind, o.Name
	return f, ok
}

func (r Rule) held(o recipes.Object) (finding, bool) {
	if o.Holding == 0 || len(o.HoldingSince) < o.Holding {
		return finding{}, false
	}
	first := 0
	for i, since := range o.HoldingSince {
		if since.Before(o.HoldingSince[first]) {
			first = i
		}
	}
	return r.lasting(o.HoldingSince[first], func() string {
		return fmt.Sprintf("held for more than %s by %s", when.Text(r.LongerThan), who(o.Entries[first]))
	})
}

func (r Rule) waiting(o recipes.Object) (finding, bool) {
	waiters := o.Waiters()
	if len(waiters) == 0 {
		return finding{}, false
	}
	first := slices.MinFunc(waiters, func(a, b recipes.Entry) int { return a.Since.Compare(b.Since) })
	return r.lasting(first.Since, func() string {
		text := fmt.Sprintf("%s has been waiting for more than %s", who(first), when.Text(r.LongerThan))
		if o.Holding > 0 {
			text += "; held by " + who(o.Entries[0])
		}
		return text
	})
}

func (r Rule) queue(s recipes.QueueState) (finding, bool) {
	if r.When == DeadLetters {
		dead := 0
		for i := len(s.Items) - 1; i >= 0 && s.Items[i].Dead != ""; i-- { // they are the last
			dead++
		}
		return finding{text: func() string {
			return fmt.Sprintf("%s; latest reason: %s", count(dead, "dead letter"), clip(s.Items[len(s.Items)-1].Dead))
		}}, dead > 0 && dead >= r.AtLeast
	}
	var oldest time.Time
	for _, item := range s.Items {
		since := item.At
		if item.Due.After(since) {
			since = item.Due
		}
		if item.Dead == "" && !since.IsZero() && (oldest.IsZero() || since.Before(oldest)) {
			oldest = since
		}
	}
	return r.lasting(oldest, func() string {
		text := fmt.Sprintf("an item is still unfinished more than %s after it became due", when.Text(r.LongerThan))
		if s.Pause != nil {
			text += "; the queue is " + clip(s.Pause.String())
		}
		return text
	})
}

// job looks at a job. free is since when nobody holds it, if that was seen.
func (r Rule) job(s job.State, free time.Time) (finding, bool) {
	if r.When == JobLate {
		return r.lasting(s.Next, func() string {
			text := "the run scheduled for " + moment(s.Next) + " has not started"
			switch {
			case s.Running:
				text += fmt.Sprintf(": the run scheduled for %s is still in progress", moment(s.Current.Tick))
			case s.Holder == nil:
				text += ": no process is running the job"
			}
			return text
		})
	}
	if c := s.Current; c != nil && c.Outcome == job.Running && s.Holder == nil {
		since := free
		if since.IsZero() {
			since = c.Started
		}
		return r.lasting(since, func() string {
			return fmt.Sprintf("the process died during the run scheduled for %s, and no other process is running the job", moment(c.Tick))
		})
	}
	last := s.Last
	if last == nil || last.Outcome == job.Completed {
		return finding{}, false
	}
	text := func() string {
		text := fmt.Sprintf("last run (scheduled for %s) %s", moment(last.Tick), last.Outcome)
		if last.Error != "" {
			text += ": " + clip(last.Error)
		}
		return text
	}
	retried := s.Current != nil && s.Current.Tick.Equal(last.Tick)
	switch {
	case s.Completed.IsZero() && !retried:
		return finding{since: last.Ended, from: last.Ended, text: text}, true // it has never worked
	case !s.Completed.IsZero() && s.Owed.Before(last.Tick):
		return r.lasting(s.Owed, text) // an earlier one has not been completed either
	}
	return r.lasting(last.Ended, text)
}

// vacant looks at an election that nobody has led since then.
func (r Rule) vacant(o recipes.Object, since time.Time) (finding, bool) {
	r, ok := r.forName(o.Name)
	if !ok || !r.forKind(o.Kind) {
		return finding{}, false
	}
	f, ok := r.lasting(since, func() string {
		if len(o.Entries) == 0 {
			return "no leader and no candidates"
		}
		return fmt.Sprintf("no leader: %s is the first of %s but has not taken over", who(o.Entries[0]), count(len(o.Entries), "candidate"))
	})
	f.rule, f.kind, f.name = r, o.Kind, o.Name
	return f, ok
}

// missing looks at an election or a job that is to exist, and has not since then.
func (r Rule) missing(o recipes.Object, since time.Time, seen bool) (finding, bool) {
	r, ok := r.forName(o.Name)
	if !ok || !r.forKind(o.Kind) {
		return finding{}, false
	}
	f, ok := r.lasting(since, func() string {
		switch {
		case !seen:
			return "expected to exist, but has never been observed"
		case o.Kind == recipes.KindElection:
			return "no leader and no candidates"
		}
		return "the job no longer exists"
	})
	f.rule, f.kind, f.name = r, o.Kind, o.Name
	return f, ok
}

// lost looks at the latest hold that was lost; nil is none.
func (r Rule) lost(h *recipes.HoldRecord) (finding, bool) {
	if h == nil || !r.forKind(h.Kind) {
		return finding{}, false
	}
	at := h.Ended.At
	r, ok := r.forName(h.Name)
	return finding{
		rule: r, kind: h.Kind, name: h.Name, since: at, from: at, until: at.Add(LostFor),
		text: func() string {
			return fmt.Sprintf("lost by %s: its session %s", clip(h.Owner.String()), ended(h.Ended))
		},
	}, ok
}

// ended describes the end of a session, with bounds if no process observed it.
func ended(m recipes.Moment) string {
	switch {
	case m.Exact():
		return "ended at " + moment(m.At)
	case m.After.Unix() <= 0: // there is no lower bound
		return "ended before " + moment(m.At)
	}
	return "ended between " + moment(m.After) + " and " + moment(m.At)
}

// away looks at a backend that can't be reached since then; a zero time is one that can.
func (r Rule) away(backend string, since time.Time, problem string) (finding, bool) {
	r, ok := r.forName(backend)
	if !ok || since.IsZero() {
		return finding{}, false
	}
	f, ok := r.lasting(since, func() string { return "unreachable: " + clip(problem) })
	f.rule = r
	return f, ok
}

func led(o recipes.Object) bool {
	_, ok := election.LeaderOf(o)
	return ok
}

// who is the owner of an entry.
func who(e recipes.Entry) string {
	if e.Kind == "" {
		return "another program"
	}
	return clip(e.Owner.String())
}

const maxText = 200 // characters of a text that another process wrote

func clip(text string) string {
	text = strings.ToValidUTF8(text[:min(len(text), 4*maxText)], "\uFFFD")
	if runes := []rune(text); len(runes) > maxText {
		return string(runes[:maxText-1]) + "…"
	}
	return text
}

func moment(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
