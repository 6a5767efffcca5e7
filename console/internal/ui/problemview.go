package ui

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const enoughHolds = 5 // completed holds that are needed to report a typical duration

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
	Key         string
	Severity    string
	Href        string
	Name        safeText
	Description sentence
	Stale       bool
	Backend     live.Backend // only the name is set if the object is unknown
	Deadlock    string       // the URL of the wait graph, for a deadlock

	Acknowledge  string // the URL of the form; "" if the user may not acknowledge the problems
	Acknowledged *problems.Acknowledgement
}

func (p *Pages) newProblemViews(objects []objectProblems) [][]problemView {
	views := make([][]problemView, len(objects))
	for i, o := range objects {
		for _, g := range o.groups {
			views[i] = append(views[i], p.newProblemView(g, o.snapshot))
		}
	}
	return views
}

// newProblemView describes a group. s is the snapshot of its object, or nil.
func (p *Pages) newProblemView(g alerts.Group, s *live.Snapshot) problemView {
	first := p.config.Alerts.WithError(g.Problems[0], s)
	v := problemView{
		Key: first.ID, Severity: string(first.Severity), Name: newText(cmp.Or(first.Name, first.Backend)),
		Description: describeProblem(first, g.Event), Backend: live.Backend{Name: first.Backend},
	}
	if p.config.MayAcknowledge(first) {
		ids := url.Values{}
		for _, problem := range g.Problems {
			ids.Add("id", problem.ID)
		}
		v.Acknowledge = p.config.Site.acknowledge() + "?" + ids.Encode()
	}
	if g.Deadlock {
		v.Deadlock = p.config.Site.Section(SectionWaits, first.Backend)
	}
	if g.Acknowledged() {
		v.Acknowledged = first.Acknowledged
	}
	if first.Name != "" {
		v.Href = p.config.Site.Object(first.Backend, g.Object())
	}
	if s != nil {
		v.Stale, v.Backend = s.Stale, *s.Backend
	}
	if g.Contention && s != nil && s.Object.Holding > 0 {
		v.Description = live.Recover(
			func() sentence { return describeContention(s.Object, s.Activity.Holds) },
			func(string) sentence { return v.Description })
	}
	return v
}

// describeAcknowledgement states who acknowledged a problem, why, and until when.
func describeAcknowledgement(a problems.Acknowledgement) sentence {
	return sentence{}.text("acknowledged by ").person(a.By).text(" (reason: ").quote(a.Reason).text("); expires ").in(a.Until)
}

// describeProblem returns the text of a problem's rule, followed by its age.
func describeProblem(p problems.Problem, event bool) sentence {
	words := human.Escape(p.Text, human.Long)
	s := sentence{}.escaped(words)
	if finding, _, _ := strings.Cut(words, ": "); rfc3339().MatchString(finding) { // an error may follow, which must appear unchanged
		s = sentence{}.withTimes(finding, sentence.moment).escaped(words[len(finding):])
	}
	switch {
	case p.Since.IsZero():
		return s
	case event:
		return s.text(" (").ago(p.Since).text(")")
	}
	return s.text(" (ongoing ").since(p.Since).text(")")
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
	s := sentence{}.text("held ").since(since).text(" by ").owner(o.Entries[longest])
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
