package ui

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxTopProblems = 5    // groups above the rows of the list page
	maxProblems    = 1000 // groups on the problems page
	enoughHolds    = 5    // completed holds that are needed to report a typical duration
)

// problemState is an evaluator's result as the users of a [Pages] may see it.
type problemState struct {
	result               *alerts.Result
	groups               []alerts.Group
	active, acknowledged []alerts.Group
	top, all             problemList // for the list page and the problems page
}

// A problemList caches a part that lists problems.
type problemList struct {
	id      string
	limit   int
	part    *Part
	objects []*live.Snapshot // the objects of the listed problems, as part shows them
}

// syncProblems fetches and filters the evaluator's latest result. The caller must hold p.mu, but not the model's lock.
func (p *Pages) syncProblems() {
	result := p.config.Alerts.Result()
	if result == p.problems.result {
		return
	}
	p.problems = problemState{
		result: result, top: problemList{id: "needs", limit: maxTopProblems}, all: problemList{id: "problems", limit: maxProblems},
	}
	for _, g := range result.Groups {
		if p.MaySee(g.Problems[0]) {
			p.problems.groups = append(p.problems.groups, g)
		}
		switch {
		case !p.MaySee(g.Problems[0]):
		case g.Acknowledged():
			p.problems.acknowledged = append(p.problems.acknowledged, g)
		default:
			p.problems.active = append(p.problems.active, g)
		}
	}
	p.Model.SkipRevision() // so that the new parts are newer than anything that a client has
}

// problemsPart returns the list's part, and replaces it first if one of its objects has changed.
func (p *Pages) problemsPart(tx live.Tx, list *problemList) *Part {
	active, activeObjects, moreActive := firstGroups(tx, p.problems.active, list.limit)
	acked, ackedObjects, moreAcked := firstGroups(tx, p.problems.acknowledged, list.limit)
	if objects := slices.Concat(activeObjects, ackedObjects); list.part == nil || !slices.Equal(objects, list.objects) {
		m := problemsModel{
			Site: p.config.Site, FullPage: list == &p.problems.all, Incomplete: p.problems.result.Incomplete,
			MoreActive: moreActive, MoreAcknowledged: moreAcked,
		}
		list.objects, list.part = objects, newLazyPart(list.id, tx.Revision, func() []byte {
			m.Active, m.Acknowledged = p.newProblemViews(active, activeObjects), p.newProblemViews(acked, ackedObjects)
			return render(problemSections(m))
		})
	}
	return list.part
}

// firstGroups returns up to limit groups, the snapshots of their objects (which may be nil), and the number of
// remaining groups. It skips the contention of locks that were released after the last evaluation.
func firstGroups(tx live.Tx, all []alerts.Group, limit int) (groups []alerts.Group, objects []*live.Snapshot, more int) {
	for ; len(all) > 0 && len(groups) < limit; all = all[1:] {
		if s := tx.Get(all[0].Key); !all[0].Contention || s != nil && !s.Object.Gone() {
			groups, objects = append(groups, all[0]), append(objects, s)
		}
	}
	return groups, objects, len(all)
}

// Problems returns the page of all problems.
func (r Renderer) Problems() templ.Component {
	return problemsPage(r.livePage("Problems", View{Problems: true}, "view=problems"))
}

// problemsModel is the data of a list of problems.
type problemsModel struct {
	Site                         Site
	FullPage                     bool // it is on the problems page
	Incomplete                   bool
	Active, Acknowledged         []problemView
	MoreActive, MoreAcknowledged int // groups that are not listed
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
	Backend     live.Backend

	Acknowledge  string // the URL of the form; "" if the user may not acknowledge the problems
	Acknowledged *problems.Acknowledgement
}

func (p *Pages) newProblemViews(groups []alerts.Group, objects []*live.Snapshot) (views []problemView) {
	for i, g := range groups {
		views = append(views, p.newProblemView(g, objects[i]))
	}
	return views
}

// newProblemView describes a group. s is the snapshot of its object, or nil.
func (p *Pages) newProblemView(g alerts.Group, s *live.Snapshot) problemView {
	first := p.config.Alerts.WithError(g.Problems[0], s)
	v := problemView{
		Key: first.ID, Severity: string(first.Severity), Name: newText(cmp.Or(first.Name, first.Backend)),
		Description: describeProblem(first, g.Event),
	}
	if p.config.MayAcknowledge(first) {
		ids := url.Values{}
		for _, problem := range g.Problems {
			ids.Add("id", problem.ID)
		}
		v.Acknowledge = p.config.Site.acknowledge() + "?" + ids.Encode()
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
	s := sentence{phrase{Quote: safeText{words, words}}}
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
