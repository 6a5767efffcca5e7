package problems

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// A finding is a match of a rule's condition. It is a problem between from and until, unless the object changes first.
type finding struct {
	rule  Rule // with the exception for this name applied
	kind  recipes.Kind
	name  string
	since time.Time // when the condition started; zero if unknown
	from  time.Time // when the finding becomes a problem; may be in the future
	until time.Time // when the problem expires; zero if only a change can resolve it
	text  func() string
	loss  *loss // set for Lost
}

// activeAt reports whether the finding is a problem at the given time.
func (f finding) activeAt(now time.Time) bool {
	return !f.from.After(now) && (f.until.IsZero() || f.until.After(now))
}

// problem converts the finding to a Problem.
func (f finding) problem(source Source, now time.Time) Problem {
	p := Problem{
		ID: problemID(f.rule.ID, source.Name, f.kind, f.name), Rule: f.rule.ID, Severity: f.rule.Severity,
		Backend: source.Name, Engine: source.Engine, Kind: string(f.kind), Name: f.name,
		Since: f.since.UTC(), Begun: f.from.UTC(), Text: f.text(),
	}
	if f.from.IsZero() {
		p.Begun = now.UTC()
	}
	return p
}

// Evaluate applies the rules to a current listing of objects and returns the problems, ordered as by [Sort].
// It does not detect [Leaderless], [Lost] or [BackendAway], which require a [Monitor]. It detects a [Deadlock]
// only if objects includes all locks of the cycle. It cannot tell how long ago a handoff began, so confirm [NotStarted] with
// a later listing.
func Evaluate(rules []Rule, source Source, objects []recipes.Object, now time.Time) []Problem {
	all := []Problem{}
	cycles := findCycles(objects)
	for _, o := range objects {
		for _, rule := range rules {
			f, ok := rule.find(o)
			if rule.When == Deadlock {
				f, ok = rule.findDeadlock(o, cycles[o.Name])
			}
			if ok && f.activeAt(now) {
				all = append(all, f.problem(source, now))
			}
		}
	}
	Sort(all)
	return all
}

// afterThreshold returns a finding that becomes a problem r.LongerThan after since. It returns false if since is zero.
func (r Rule) afterThreshold(since time.Time, text func() string) (finding, bool) {
	return finding{since: since, from: since.Add(r.LongerThan), text: text}, !since.IsZero()
}

// find evaluates the conditions that depend only on an object's current state.
func (r Rule) find(o recipes.Object) (f finding, ok bool) {
	if !r.appliesToKind(o.Kind) {
		return finding{}, false
	}
	r, ok = r.forName(o.Name)
	if !ok {
		return finding{}, false
	}
	ok = false
	switch r.When {
	case Held:
		f, ok = r.findHeld(o)
	case NearlyFull:
		f, ok = findNearlyFull(o)
	case Waiting:
		f, ok = r.findWaiting(o)
	case NotStarted:
		f, ok = r.findNotStarted(o, time.Time{})
	case ItemWaiting, DeadLetters:
		if s, isQueue := o.State.(recipes.QueueState); isQueue {
			f, ok = r.findQueue(s)
		}
	case JobFailed, JobLate, JobSkipped:
		if s, err := job.StateOf(o); err == nil { // on error, the stored state is not a job's
			f, ok = r.findJob(s, o.HeldSince)
		}
	}
	f.rule, f.kind, f.name = r, o.Kind, o.Name
	return f, ok
}

// findHeld evaluates the holder that has had the lock the longest. A holder that did not record when it acquired the
// lock is evaluated by when it joined the wait queue, because ignoring it would hide a stuck lock. The finding then
// claims no duration.
func (r Rule) findHeld(o recipes.Object) (finding, bool) {
	if len(o.HoldingSince) < o.Holding {
		return finding{}, false
	}
	var holder recipes.Entry
	var earliest time.Time
	known := false
	for i, e := range o.Holders() {
		acquired := o.HoldingSince[i]
		if acquired.IsZero() && i == 0 {
			leader, _ := election.LeaderOf(o)
			acquired = leader.Since
		}
		at := acquired
		if at.IsZero() {
			at = e.Since
		}
		if isEarlier(at, earliest) {
			holder, earliest, known = e, at, !acquired.IsZero()
		}
	}
	f, ok := r.afterThreshold(earliest, func() string {
		if !known {
			return fmt.Sprintf("held for an unknown time by %s, which requested the lock more than %s ago",
				ownerText(holder), parse.FormatDuration(r.LongerThan))
		}
		return fmt.Sprintf("held for more than %s by %s", parse.FormatDuration(r.LongerThan), ownerText(holder))
	})
	if !known {
		f.since = time.Time{}
	}
	return f, ok
}

// isEarlier reports whether t is known, and is before other or other is unknown.
func isEarlier(t, other time.Time) bool { return !t.IsZero() && (other.IsZero() || t.Before(other)) }

func (r Rule) findWaiting(o recipes.Object) (finding, bool) {
	var first recipes.Entry
	for _, e := range o.Waiters() {
		if isEarlier(e.Since, first.Since) {
			first = e
		}
	}
	return r.afterThreshold(first.Since, func() string {
		text := fmt.Sprintf("%s has been waiting for more than %s", ownerText(first), parse.FormatDuration(r.LongerThan))
		if o.Holding > 0 {
			text += "; held by " + ownerText(o.Entries[0])
		}
		if f := first.Frozen(); f != nil {
			text += "; " + clip(f.String())
		}
		return text
	})
}

func (r Rule) findQueue(s recipes.QueueState) (finding, bool) {
	if r.When == DeadLetters {
		return r.findDeadLetters(s)
	}
	var oldest time.Time
	for _, item := range s.Items {
		since := item.At
		if item.Due.After(since) {
			since = item.Due
		}
		if item.Dead == "" && isEarlier(since, oldest) {
			oldest = since
		}
	}
	return r.afterThreshold(oldest, func() string {
		text := fmt.Sprintf("an item is still unfinished more than %s after it became due", parse.FormatDuration(r.LongerThan))
		if s.Pause != nil {
			text += "; the queue is " + clip(s.Pause.String())
		}
		return text
	})
}

// findJob evaluates a condition about jobs. unheldSince is when the job lost its holder, or zero if that was not
// observed.
func (r Rule) findJob(s job.State, unheldSince time.Time) (f finding, ok bool) {
	if r.When == JobLate {
		return r.findJobLate(s)
	}
	if r.When == JobSkipped {
		return findJobSkipped(s)
	}
	if c := s.Current; c != nil && c.Outcome == job.Running && s.Holder == nil {
		since := unheldSince
		if since.IsZero() {
			since = c.Started
		}
		return r.afterThreshold(since, func() string {
			return fmt.Sprintf("the process died during the run scheduled for %s, and no other process is running the job", formatTime(c.Tick))
		})
	}
	last := s.Last
	if last == nil || last.Outcome == job.Completed {
		return finding{}, false
	}
	text := func() string {
		text := fmt.Sprintf("last run (scheduled for %s) %s", formatTime(last.Tick), last.Outcome)
		if last.Error != "" {
			text += ": " + clip(last.Error)
		}
		return text
	}
	retried := s.Current != nil && s.Current.Tick.Equal(last.Tick)
	switch {
	case s.Completed.IsZero() && !retried:
		return finding{since: last.Ended, from: last.Ended, text: text}, true // the job has never succeeded
	case !s.Completed.IsZero() && s.Owed.Before(last.Tick):
		f, ok = r.afterThreshold(s.Owed, text) // an earlier tick did not complete either
	default:
		f, ok = r.afterThreshold(last.Ended, text)
	}
	if last.Interrupted > 0 && !retried && isEarlier(last.Ended, f.from) { // the next tick could otherwise hide the loss
		f.from = last.Ended
	}
	return f, ok
}

func findJobSkipped(s job.State) (finding, bool) {
	late := s.Skipped
	if late == nil {
		return finding{}, false
	}
	f := finding{since: late.At, from: late.At, text: func() string {
		if late.Count == 1 {
			return "the run scheduled for " + formatTime(late.Latest) + " was skipped for being late"
		}
		return fmt.Sprintf("%d runs were skipped for being late, most recently the one scheduled for %s", late.Count, formatTime(late.Latest))
	}}
	madeUp := func(a job.Attempt) bool { return a.Outcome == job.Completed && a.Tick.After(late.Latest) }
	if s.Completed.After(late.Latest) || slices.ContainsFunc(s.Recent(), madeUp) { // Recent includes manual runs
		f.until = late.At.Add(SkippedFor)
	}
	return f, true
}

func (r Rule) findJobLate(s job.State) (finding, bool) {
	return r.afterThreshold(s.Due(), func() string {
		text := "the run scheduled for " + formatTime(s.Next) + " has not started"
		switch {
		case s.Running:
			text += fmt.Sprintf(": the run scheduled for %s is still in progress", formatTime(s.Current.Tick))
		case s.RunningManually():
			text += ": a manual run is still in progress"
		case s.Holder == nil:
			text += ": no process is running the job"
		}
		return text
	})
}

// findLeaderless evaluates an election that has had no leader since the given time.
func (r Rule) findLeaderless(o recipes.Object, since time.Time) (finding, bool) {
	r, ok := r.forName(o.Name)
	if !ok || !r.appliesToKind(o.Kind) {
		return finding{}, false
	}
	f, ok := r.afterThreshold(since, func() string {
		if len(o.Entries) == 0 {
			return "no leader and no candidates"
		}
		return fmt.Sprintf("no leader: %s is the first of %s but has not taken over", ownerText(o.Entries[0]), pluralize(len(o.Entries), "candidate"))
	})
	f.rule, f.kind, f.name = r, o.Kind, o.Name
	return f, ok
}

// findMissing evaluates an expected election or job that has been missing since the given time.
func (r Rule) findMissing(o recipes.Object, since time.Time, seen bool) (finding, bool) {
	r, ok := r.forName(o.Name)
	if !ok || !r.appliesToKind(o.Kind) {
		return finding{}, false
	}
	f, ok := r.afterThreshold(since, func() string {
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

// findLost evaluates an object's most recently lost hold, which is nil if there is none.
func (r Rule) findLost(h *loss) (finding, bool) {
	if h == nil || !r.appliesToKind(h.Kind) {
		return finding{}, false
	}
	at := h.Ended.At
	r, ok := r.forName(h.Name)
	return finding{
		rule: r, kind: h.Kind, name: h.Name, since: at, from: at, until: at.Add(LostFor), loss: h,
		text: func() string {
			if expiry, detached := strings.CutPrefix(h.Reason, recipes.ReasonDetached); detached {
				return fmt.Sprintf("lost by %s: its detached hold expired at %s without a release", clip(h.Owner.String()), clip(expiry))
			}
			return fmt.Sprintf("lost by %s: its session %s", clip(h.Owner.String()), describeEnd(h.Ended))
		},
	}, ok
}

// describeEnd describes when a session ended, with bounds if no process observed it.
func describeEnd(m recipes.Moment) string {
	switch {
	case m.Exact():
		return "ended at " + formatTime(m.At)
	case m.After.Unix() <= 0: // there is no lower bound
		return "ended before " + formatTime(m.At)
	}
	return "ended between " + formatTime(m.After) + " and " + formatTime(m.At)
}

// findUnreachable evaluates a backend that has been unreachable since the given time, which is zero if it is reachable.
func (r Rule) findUnreachable(backend string, since time.Time, reason string) (finding, bool) {
	r, ok := r.forName(backend)
	if !ok || since.IsZero() {
		return finding{}, false
	}
	f, ok := r.afterThreshold(since, func() string { return "unreachable: " + clip(reason) })
	f.rule = r
	return f, ok
}

func hasLeader(o recipes.Object) bool {
	_, ok := election.LeaderOf(o)
	return ok
}

// ownerText describes the owner of an entry.
func ownerText(e recipes.Entry) string {
	if e.Kind == "" {
		return "another program"
	}
	return clip(e.Owner.String())
}

const maxText = 200 // maximum characters of text from another process

func clip(text string) string {
	text = strings.ToValidUTF8(text[:min(len(text), 4*maxText)], "\uFFFD")
	if runes := []rune(text); len(runes) > maxText {
		return string(runes[:maxText-1]) + "…"
	}
	return text
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
