package ui

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// SearchPath is the path of the page that searches hosts and the history, relative to [Site.Base].
const SearchPath = "/search"

// PastNames is the result of searching the history for objects that no longer exist.
type PastNames struct {
	Found   []PastName
	More    bool   // there are further matches
	Problem string // why the result is missing or incomplete, or ""
}

// A PastName is an object that exists only in the history.
type PastName struct {
	Backend string
	Last    recipes.HoldRecord // only Kind and Name are set if the hold is unknown
}

func (n PastName) object() recipes.Object {
	return recipes.Object{Kind: n.Last.Kind, Name: n.Last.Name}
}

// searchModel is the data of the search page. The list page shows its content below its own rows.
type searchModel struct {
	pageModel
	PastNames
	Hosts     []string
	MoreHosts int
	Single    bool

	Queues     []*live.Snapshot // the largest queues that may have a matching item
	MoreQueues int
}

// Search returns the page with the matches of a query that the list lacks: hosts and past names.
func (r Renderer) Search(q ListQuery, past PastNames) templ.Component {
	m := searchModel{pageModel: r.page("Search"), PastNames: past, Single: q.Backend != "" || len(r.Pages.Model.BackendNames()) == 1}
	m.Section, m.List = SectionLocks, q
	search := live.ParseSearch(q.Text)
	f := &fleet{Panel: Panel{Backend: q.Backend}}
	r.Pages.read(func(tx live.Tx) { f.state = r.Pages.fleetState(tx, true) })
	m.Hosts, m.MoreHosts = f.hosts(func(host string) bool {
		return slices.Contains(search.Terms, live.Term{Field: live.FieldHost, Value: host}) ||
			len(search.Words) > 0 && !slices.ContainsFunc(search.Words, func(word string) bool { return !strings.Contains(host, word) })
	})
	if len(search.Words) > 0 && len(search.Terms) == 0 { // terms describe owners
		m.Queues, m.MoreQueues = r.queuesWithItems(q)
	}
	return searchPage(m)
}

// searchURL returns the URL of the search page for the list's query.
func (m pageModel) searchURL() string {
	return m.Site.Base + SearchPath + strings.TrimPrefix(m.Site.query(m.List), m.Site.List())
}

// queuesWithItems returns the largest nonempty queues within the query's backend and kinds, and the number of others.
func (r Renderer) queuesWithItems(q ListQuery) (queues []*live.Snapshot, more int) {
	const limit = 10
	if q.Kind != "" && !slices.Contains(strings.Split(string(q.Kind), ","), string(recipes.KindQueue)) {
		return nil, 0
	}
	r.Pages.read(func(tx live.Tx) {
		queues, _ = tx.Find(live.NewFilter("", recipes.KindQueue, q.Backend, live.ByName), math.MaxInt)
	})
	size := func(s *live.Snapshot) int {
		state, _ := s.Object.State.(recipes.QueueState)
		return state.Total()
	}
	queues = slices.DeleteFunc(queues, func(s *live.Snapshot) bool { return size(s) == 0 || len(s.Object.Name) > live.MaxName })
	slices.SortStableFunc(queues, func(a, b *live.Snapshot) int { return cmp.Compare(size(b), size(a)) })
	return queues[:min(limit, len(queues))], max(0, len(queues)-limit)
}
