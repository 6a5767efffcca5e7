package ui

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	enoughHolds = 5 // completed holds that are needed to report a typical duration
	maxSubjects = 4 // locks in the title of a deadlock
)

var problemTitles = map[problems.Condition]string{
	problems.Held:            "Long hold",
	problems.Waiting:         "Long wait",
	problems.NotStarted:      "Holder not started",
	problems.Deadlock:        "Deadlock",
	problems.Leaderless:      "No leader",
	problems.Lost:            "Lock lost",
	problems.ItemWaiting:     "Item overdue",
	problems.DeadLetters:     "Dead letters",
	problems.JobFailed:       "Job failed",
	problems.JobLate:         "Job overdue",
	problems.JobSkipped:      "Run skipped",
	problems.NearlyFull:      "Nearly full",
	problems.BackendAway:     "Backend unreachable",
	problems.MalformedFreeze: "Malformed freeze",
}

// problemsModel is the data of a list of problems.
type problemsModel struct {
	All                          string // the URL of the problems page
	FullPage                     bool   // it is on the problems page
	OfObject                     bool   // it is on the page of the only listed object
	NameBackends                 bool
	Incomplete                   bool
	Active, Acknowledged         [][]problemView // by object
	MoreActive, MoreAcknowledged int             // objects that are not listed
}

func andMore(n int) string { return fmt.Sprintf("and %d more", n) }

// A problemView is a group of problems, ready for display.
type problemView struct {
	Key      string
	Severity string
	Title    string
	Subjects []problemSubject // never empty
	Age      sentence         // nil if it is unknown, or part of the details
	Details  []sentence
	Stale    bool
	Backend  live.Backend // only the name is set if the object is unknown
	Deadlock string       // the URL of the wait graph, for a deadlock

	Root        problemSubject // see objectProblems.root
	RootBlocker sentence       // nil if there is no root

	Losses     []lossView // of a cause
	MoreLosses int        // that are not listed

	Acknowledge  string // the URL of the form; "" if the user may not acknowledge the problems
	Acknowledged *problems.Acknowledgement
}

// A problemSubject is an object or a backend that has a problem.
type problemSubject struct {
	Name safeText
	Href string // "" for a backend
}

// newProblemViews describes each object's problems. The losses of a cause become one view, except on an object's page.
func (p *Pages) newProblemViews(objects []objectProblems, ofObject bool) [][]problemView {
	views := make([][]problemView, len(objects))
	for i, o := range objects {
		if o.groups[0].Problems[0].Cause != nil && !ofObject {
			var losses []problems.Problem
			for _, g := range o.groups {
				losses = append(losses, g.Problems...)
			}
			views[i] = []problemView{p.newCauseView(losses)}
			continue
		}
		for n, g := range o.groups {
			v := p.newProblemView(g, o.snapshots[n])
			if root := o.root; root != nil && g.Contention() {
				v.Root = problemSubject{newText(root.Object.Name), p.config.Site.Object(root.Backend.Name, root.Object)}
				v.RootBlocker = live.Recover(func() sentence { return describeBlocker(root.Object) }, func(string) sentence { return nil })
			}
			views[i] = append(views[i], v)
		}
	}
	return views
}

// newProblemView describes a group. s is the snapshot of its first object, or nil.
func (p *Pages) newProblemView(g alerts.Group, s *live.Snapshot) problemView {
	first := p.config.Alerts.WithError(g.Problems[0], s)
	v := problemView{
		Key: first.ID, Severity: string(first.Severity), Title: problemTitles[g.When], Subjects: p.subjectsOf(g),
		Age: describeAge(first, g.When), Details: []sentence{describeProblem(first, g.When)},
		Backend: live.Backend{Name: first.Backend}, Acknowledge: p.acknowledgeURL(g),
	}
	if g.Acknowledged() {
		v.Acknowledged = first.Acknowledged
	}
	if s != nil {
		v.Stale, v.Backend = s.Stale, *s.Backend
	}
	switch {
	case first.Cause != nil:
		v.Details = append(v.Details, describeCause(first.Cause))
	case len(g.Waits) > 0:
		v.Details, v.Deadlock = p.describeWaits(g), p.config.Site.Section(SectionWaits, first.Backend)
	case g.Contention() && s != nil && s.Object.Holding > 0:
		v.Age, v.Details[0] = nil, live.Recover(
			func() sentence { return describeContention(s.Object, s.Activity.Holds) },
			func(string) sentence { return v.Details[0] })
	}
	return v
}

func (p *Pages) subjectsOf(g alerts.Group) (subjects []problemSubject) {
	for _, problem := range g.Problems {
		if subject := p.subjectOf(problem); !slices.Contains(subjects, subject) {
			subjects = append(subjects, subject)
		}
	}
	return subjects
}

func (p *Pages) subjectOf(problem problems.Problem) problemSubject {
	subject := problemSubject{Name: newText(cmp.Or(problem.Name, problem.Backend))}
	if problem.Name != "" {
		subject.Href = p.config.Site.Object(problem.Backend, recipes.Object{Kind: recipes.Kind(problem.Kind), Name: problem.Name})
	}
	return subject
}

// acknowledgeURL returns the URL of the form for all problems of a group, or "" if the user could not submit it.
func (p *Pages) acknowledgeURL(g alerts.Group) string {
	ids := url.Values{}
	for _, problem := range g.Problems {
		if !p.config.MayAcknowledge(problem) {
			return ""
		}
		ids.Add("id", problem.ID)
	}
	return p.config.Site.acknowledge() + "?" + ids.Encode()
}

// describeWaits lists the waits of a deadlock for the locks that the user may see.
func (p *Pages) describeWaits(g alerts.Group) (lines []sentence) {
	visible := slices.DeleteFunc(slices.Clone(g.Waits), func(w recipes.NestedWait) bool {
		problem := g.Problems[0]
		problem.Name = w.Name
		return !p.MaySee(problem)
	})
	for _, w := range visible[:min(len(visible), maxSubjects)] {
		lines = append(lines, sentence{}.process(newOwnerView(w.Waiter)).text(" waits for ").quote(w.Name).text(", held by ").process(newOwnerView(w.Holder)))
	}
	if more := len(visible) - maxSubjects; more > 0 {
		lines = append(lines, sentence{}.text("%s", andMore(more)))
	}
	if len(visible) < len(g.Waits) {
		lines = append(lines, sentence{}.text("The cycle includes locks that you may not see."))
	}
	return lines
}

// describeAcknowledgement states who acknowledged a problem, why, and until when.
func describeAcknowledgement(a problems.Acknowledgement) sentence {
	return sentence{}.text("acknowledged by ").person(a.By).text(" (reason: ").quote(a.Reason).text("); expires ").in(a.Until)
}

// describeProblem returns the text of a problem's rule.
func describeProblem(p problems.Problem, when problems.Condition) sentence {
	words := human.Escape(p.Text, human.Long)
	if when != problems.Waiting && when != problems.NotStarted { // those texts start with the name of a program
		words = human.Capitalize(words)
	}
	return withProblemTimes(words, when)
}

// problemTimes matches, in its first group, the part of a problem's text that has the rule's own times. The rest can quote
// labels, reasons and errors, which must appear unchanged.
var problemTimes = map[problems.Condition]func() *regexp.Regexp{
	problems.Lost:        lazyregexp.New(`^.*(: its (?:session ended|detached hold expired) .*)$`),
	problems.JobLate:     lazyregexp.New(`^(.*)$`),
	problems.JobSkipped:  lazyregexp.New(`^(.*)$`),
	problems.JobFailed:   lazyregexp.New(`^(.*?)(?:: |$)`),
	problems.Waiting:     suspendedUntil,
	problems.ItemWaiting: suspendedUntil,
}

// withProblemTimes returns a problem's escaped text, with its times in the user's zone.
func withProblemTimes(words string, when problems.Condition) sentence {
	if pattern := problemTimes[when]; pattern != nil {
		return sentence{}.withTimesIn(words, pattern())
	}
	return sentence{}.escaped(words)
}

// describeAge states how long a condition has lasted, or when an event occurred.
func describeAge(p problems.Problem, when problems.Condition) sentence {
	switch {
	case p.Since.IsZero():
		return nil
	case when == problems.Lost:
		return sentence{}.ago(p.Since)
	}
	return sentence{}.since(p.Since)
}

// describeContention names a lock's oldest holder, and adds its waiters and the typical duration of a hold.
func describeContention(o recipes.Object, holds live.Holds) sentence {
	longest := 0
	for i, since := range o.HoldingSince {
		if since.Before(o.HoldingSince[longest]) {
			longest = i
		}
	}
	since := o.HoldingSince[longest]
	s := sentence{}.text("Held ").since(since).text(" by ").owner(o.Entries[longest])
	if others := o.Holding - 1; others > 0 {
		s = s.text(" and %d more", others)
	}
	if waiters := o.Waiters(); len(waiters) > 0 {
		s = s.text(", %d waiting", len(waiters))
		first := slices.MinFunc(waiters, func(a, b recipes.Entry) int { return a.Since.Compare(b.Since) })
		if !first.Since.IsZero() && first.Since.Before(since) { // the wait is longer than the hold
			s = s.text(", the longest ").since(first.Since)
		}
	}
	if len(holds.Recent) >= enoughHolds {
		s = s.text("; a typical hold lasts %s", strings.Replace(human.Duration(holds.Quantile(0.5)), ".0 ", " ", 1))
	}
	return s
}
