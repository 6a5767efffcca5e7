package ui

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// queueModel is the data of the parts of a queue's page that follow its title.
type queueModel struct {
	detailModel
	Site  Site
	Query ItemQuery
}

func newQueueModel(site Site, s *live.Snapshot, now time.Time, v View) queueModel {
	return queueModel{newDetailModel(s, now, v.rowLimit()), site, v.Items}
}

// queueParts returns the parts around the search form. The form belongs to none of them, so updates can't disturb typing.
func (p *Pages) queueParts(revision uint64, s *live.Snapshot, v View, unseen bool) []*Part {
	model := sync.OnceValue(func() queueModel { return newQueueModel(p.config.Site, s, p.Model.Now(), v) })
	part := func(id string, content func(queueModel) templ.Component) *Part {
		return newLazyPart(id, revision, func() []byte {
			if unseen || s.Object.Gone() && s.Stale { // the part "object" explains this, and reports malformed data
				return nil
			}
			return live.Recover(func() []byte { return render(content(model())) }, func(string) []byte { return nil })
		})
	}
	parts := []*Part{part("item-tabs", itemTabs), part("queue-activity", queueActivity)}
	if v.Items.Static {
		return parts
	}
	return append(parts, part("items", func(m queueModel) templ.Component {
		return itemList(newItemsModel(m, m.Query.FromModel(m.backlog(), m.now)))
	}))
}

// url returns the relative URL of the queue's page with another query.
func (m queueModel) url(q ItemQuery) templ.SafeURL {
	return templ.SafeURL("?" + objectQuery(m.Backend.Name, m.Object) + q.parameters())
}

// count returns the number of items in a state, or of all items for "".
func (m queueModel) count(state recipes.ItemState) int {
	if state == "" {
		return m.backlog().Total()
	}
	return m.itemCounts[slices.Index(itemStates(), state)]
}

// An idleProcess summarizes the idle workers of one process.
type idleProcess struct {
	recipes.Entry // of the worker that has waited longest
	Workers       int
}

// idleProcesses groups the idle workers. It sorts by process, because the workers' own order changes with every item.
func (m queueModel) idleProcesses() (shown []idleProcess, more int) {
	compare := func(a, b recipes.Entry) int {
		x, y := a.Owner, b.Owner
		order := cmp.Or(cmp.Compare(x.Host, y.Host), cmp.Compare(x.Program, y.Program), cmp.Compare(x.PID, y.PID))
		if x.Host == "" || x.PID == 0 { // the owner does not identify a process
			return cmp.Or(order, cmp.Compare(a.Session, b.Session))
		}
		return order
	}
	for _, e := range slices.SortedStableFunc(slices.Values(m.Waiters()), compare) {
		if len(shown) == 0 || compare(shown[len(shown)-1].Entry, e) != 0 {
			shown = append(shown, idleProcess{Entry: e})
		}
		p := &shown[len(shown)-1]
		p.Workers++
		if p.Owner.Label != e.Owner.Label {
			p.Owner.Label = ""
		}
	}
	return shown[:min(len(shown), m.limit)], max(0, len(shown)-m.limit)
}
