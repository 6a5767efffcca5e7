package ui

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/blockers"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxOverviewProblems = 15   // objects on the overview
	maxProblems         = 1000 // objects on the problems page
	maxProblemLists     = 4096 // cached lists; each open page of an object has one
)

// problemState is an evaluator's result as the users of a [Pages] may see it.
type problemState struct {
	result               *alerts.Result
	groups               []alerts.Group
	deadlocks            map[string]string // for the key of each deadlocked lock, the key of its deadlock's group
	active, acknowledged [][]alerts.Group  // by object, the one with the most severe problem first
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

// objectProblems holds the problems of an object, a backend, the locks of a deadlock, or the losses of a cause.
type objectProblems struct {
	groups    []alerts.Group
	snapshots []*live.Snapshot // for each group; may be nil
	root      *live.Snapshot   // the lock at the end of a chain of nested waits that starts at the object; may be nil
}

func (s problemSelection) equal(other problemSelection) bool {
	same := func(a, b objectProblems) bool {
		return a.root == b.root && slices.Equal(a.snapshots, b.snapshots) && reflect.DeepEqual(a.groups, b.groups)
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
	s := problemState{result: result, groups: result.Visible(p.MaySee), deadlocks: map[string]string{}}
	for _, g := range s.groups {
		if g.When == problems.Deadlock {
			for key := range g.Keys {
				s.deadlocks[key] = g.Key
			}
		}
	}
	s.active, s.acknowledged = s.byObject(false), s.byObject(true)
	p.problems = s
	p.Model.SetFlags(flagsOf(s.groups))
}

// byObject collects the groups that are acknowledged, or those that are not. It keeps their order. The locks of a
// deadlock count as one object, because their long holds and waits have the same cause. So do the losses with
// one problems.Cause.
func (s *problemState) byObject(acknowledged bool) (objects [][]alerts.Group) {
	indexes := map[string]int{}
	for _, g := range s.groups {
		if g.Acknowledged() != acknowledged {
			continue
		}
		key := cmp.Or(s.deadlocks[g.Key], g.Key)
		if cause := g.Problems[0].Cause; cause != nil {
			key = cause.ID
		}
		if i, ok := indexes[key]; ok {
			objects[i] = append(objects[i], g)
		} else {
			indexes[key], objects = len(objects), append(objects, []alerts.Group{g})
		}
	}
	return objects
}

// filter returns the groups that match a query.
func (s *problemState) filter(all [][]alerts.Group, q problemQuery) (matches [][]alerts.Group) {
	deadlock := s.deadlocks[q.key]
	related := func(g alerts.Group) bool { return g.Key == q.key || g.When == problems.Deadlock && g.Key == deadlock }
	for _, groups := range all {
		switch {
		case q.backend != "" && groups[0].Problems[0].Backend != q.backend:
		case q.key == "":
			matches = append(matches, groups)
		case slices.ContainsFunc(groups, related):
			matches = append(matches, slices.DeleteFunc(slices.Clone(groups), func(g alerts.Group) bool { return !related(g) }))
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
	if all := &p.problems; list.result != all.result {
		list.result, list.active, list.acknowledged = all.result, all.filter(all.active, q), all.filter(all.acknowledged, q)
	}
	s := problemSelection{incomplete: list.result.Incomplete && q.key == ""}
	s.active, s.moreActive = firstProblems(tx, list.active, q.limit)
	s.acknowledged, s.moreAcknowledged = firstProblems(tx, list.acknowledged, q.limit)
	if q.key == "" { // an object's page shows the whole chain
		findRoots(tx, s.active)
	}
	if list.part == nil || !s.equal(list.shown) {
		list.shown, list.part = s, newLazyPart(q.id, tx.Revision, func() []byte {
			return render(problemSections(problemsModel{
				All: p.config.Site.problemsOf(q.backend), FullPage: q.limit == maxProblems, OfObject: q.key != "", Incomplete: s.incomplete,
				NameBackends: q.key == "" && len(p.Model.BackendNames()) > 1,
				Active:       p.newProblemViews(s.active, q.key != ""), MoreActive: s.moreActive,
				Acknowledged: p.newProblemViews(s.acknowledged, q.key != ""), MoreAcknowledged: s.moreAcknowledged,
			}))
		})
	}
	return list.part
}

// firstProblems returns the problems of up to limit objects, and the number of remaining objects. It skips the contention
// of locks that were released after the last evaluation.
func firstProblems(tx live.Tx, all [][]alerts.Group, limit int) (objects []objectProblems, more int) {
	for ; len(all) > 0 && len(objects) < limit; all = all[1:] {
		var o objectProblems
		for _, g := range all[0] {
			if s := tx.Get(g.Key); !g.Contention() || s != nil && !s.Object.Gone() {
				o.groups, o.snapshots = append(o.groups, g), append(o.snapshots, s)
			}
		}
		if len(o.groups) > 0 {
			objects = append(objects, o)
		}
	}
	return objects, len(all)
}

// findRoots sets the root of each contended lock whose holder is itself waiting.
func findRoots(tx live.Tx, objects []objectProblems) {
	contended, names := map[*objectProblems]*live.Snapshot{}, map[string][]string{}
	for i, o := range objects {
		if at := slices.IndexFunc(o.groups, alerts.Group.Contention); at >= 0 {
			s := o.snapshots[at]
			contended[&objects[i]], names[s.Backend.Name] = s, append(names[s.Backend.Name], s.Object.Name)
		}
	}
	graphs := map[string]blockers.Graph{}
	for backend, locks := range names {
		graphs[backend] = blockers.NewGraph(tx, backend, locks...)
	}
	for o, s := range contended {
		if roots := graphs[s.Backend.Name].Chain(s.Object.Name, func(string) bool { return true }).Roots; len(roots) > 0 {
			o.root = tx.Object(s.Backend.Name, recipes.Object{Kind: recipes.KindLock, Name: roots[0]})
		}
	}
}

// Problems returns the page of all problems of one backend, or of all backends.
func (r Renderer) Problems(backend string) templ.Component {
	r.Referer = "" // only the URL selects the backend
	m := r.livePage("Problems", View{Problems: true, Selected: backend}, "view=problems")
	m.Section, m.List.Backend, m.forBackend = SectionOverview, backend, r.Site.problemsOf
	return problemsPage(m)
}
