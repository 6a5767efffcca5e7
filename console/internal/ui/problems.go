package ui

import (
	"reflect"
	"slices"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
)

const (
	maxTopProblems      = 5    // objects above the rows of the list page
	maxOverviewProblems = 15   // objects on the overview
	maxProblems         = 1000 // objects on the problems page
	maxProblemLists     = 4096 // cached lists; each open page of an object has one
)

// problemState is an evaluator's result as the users of a [Pages] may see it.
type problemState struct {
	result               *alerts.Result
	groups               []alerts.Group
	active, acknowledged [][]alerts.Group // by object, the one with the most severe problem first
}

// A problemQuery selects the content of a part that lists problems.
type problemQuery struct {
	id      string // of the part
	limit   int    // objects
	backend string // "" for all
	key     string // of the only object; "" for all
}

// A problemList caches a part that lists problems.
type problemList struct {
	result               *alerts.Result   // that the groups were selected from
	active, acknowledged [][]alerts.Group // all that match the query
	shown                problemSelection
	part                 *Part
}

// A problemSelection is everything that a list of problems depends on.
type problemSelection struct {
	active, acknowledged         []objectProblems
	moreActive, moreAcknowledged int
	incomplete                   bool
}

// objectProblems holds the problems of an object or a backend.
type objectProblems struct {
	groups   []alerts.Group
	snapshot *live.Snapshot // may be nil
}

func (s problemSelection) equal(other problemSelection) bool {
	same := func(a, b objectProblems) bool {
		return a.snapshot == b.snapshot && reflect.DeepEqual(a.groups, b.groups)
	}
	return s.moreActive == other.moreActive && s.moreAcknowledged == other.moreAcknowledged && s.incomplete == other.incomplete &&
		slices.EqualFunc(s.active, other.active, same) && slices.EqualFunc(s.acknowledged, other.acknowledged, same)
}

// syncProblems fetches and filters the evaluator's latest result. The caller must hold p.mu, but not the model's lock.
func (p *Pages) syncProblems() {
	result := p.config.Alerts.Result()
	if result == p.problems.result {
		return
	}
	groups := slices.DeleteFunc(slices.Clone(result.Groups), func(g alerts.Group) bool { return !p.MaySee(g.Problems[0]) })
	p.problems = problemState{result, groups, groupByObject(groups, false), groupByObject(groups, true)}
	p.Model.SkipRevision() // so that the new parts are newer than anything that a client has
}

// groupByObject collects the groups that are acknowledged, or those that are not. It keeps their order.
func groupByObject(groups []alerts.Group, acknowledged bool) (objects [][]alerts.Group) {
	indexes := map[string]int{}
	for _, g := range groups {
		if g.Acknowledged() != acknowledged {
			continue
		}
		if i, ok := indexes[g.Key]; ok {
			objects[i] = append(objects[i], g)
		} else {
			indexes[g.Key], objects = len(objects), append(objects, []alerts.Group{g})
		}
	}
	return objects
}

func (q problemQuery) filter(all [][]alerts.Group) (matches [][]alerts.Group) {
	for _, groups := range all {
		if g := groups[0]; (q.backend == "" || g.Problems[0].Backend == q.backend) && (q.key == "" || g.Key == q.key) {
			matches = append(matches, groups)
		}
	}
	return matches
}

// problemsPart returns the part for a query. It is replaced only if a listed problem or its object has changed.
func (p *Pages) problemsPart(tx live.Tx, q problemQuery) *Part {
	list := p.problemLists[q]
	if list == nil {
		if len(p.problemLists) >= maxProblemLists {
			clear(p.problemLists)
		}
		list = &problemList{}
		p.problemLists[q] = list
	}
	if list.result != p.problems.result {
		list.result, list.active, list.acknowledged = p.problems.result, q.filter(p.problems.active), q.filter(p.problems.acknowledged)
	}
	s := problemSelection{incomplete: list.result.Incomplete && q.key == ""}
	s.active, s.moreActive = firstProblems(tx, list.active, q.limit)
	s.acknowledged, s.moreAcknowledged = firstProblems(tx, list.acknowledged, q.limit)
	if list.part == nil || !s.equal(list.shown) {
		list.shown, list.part = s, newLazyPart(q.id, tx.Revision, func() []byte {
			return render(problemSections(problemsModel{
				All: p.config.Site.problemsOf(q.backend), FullPage: q.limit == maxProblems, OfObject: q.key != "", Incomplete: s.incomplete,
				NameBackends: q.key == "" && len(p.Model.BackendNames()) > 1,
				Active:       p.newProblemViews(s.active), MoreActive: s.moreActive,
				Acknowledged: p.newProblemViews(s.acknowledged), MoreAcknowledged: s.moreAcknowledged,
			}))
		})
	}
	return list.part
}

// firstProblems returns the problems of up to limit objects, and the number of remaining objects. It skips the contention
// of locks that were released after the last evaluation.
func firstProblems(tx live.Tx, all [][]alerts.Group, limit int) (objects []objectProblems, more int) {
	for ; len(all) > 0 && len(objects) < limit; all = all[1:] {
		groups, s := all[0], tx.Get(all[0][0].Key)
		if s == nil || s.Object.Gone() {
			groups = slices.DeleteFunc(slices.Clone(groups), func(g alerts.Group) bool { return g.Contention })
		}
		if len(groups) > 0 {
			objects = append(objects, objectProblems{groups, s})
		}
	}
	return objects, len(all)
}

// Problems returns the page of all problems of one backend, or of all backends.
func (r Renderer) Problems(backend string) templ.Component {
	r.Referer = "" // only the URL selects the backend
	m := r.livePage("Problems", View{Problems: true, Selected: backend}, "view=problems")
	m.Section, m.List.Backend, m.forBackend = SectionOverview, backend, r.Site.problemsOf
	return problemsPage(m)
}
