package recipes

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// summaryReportDelay is the minimum time between two reports of a summarized queue, whose claims can change constantly.
const summaryReportDelay = 250 * time.Millisecond

// readerFor returns the reader for a view, which honors filter.SummarizeAbove in scope.
func (c *Client) readerFor(filter Filter, scope driver.Scope) storeReader {
	hasItems := scope.Space == "" || scope.Space == driver.SpaceItem
	if filter.SummarizeAbove == 0 || !hasItems || c.store == nil || c.store.inspector == nil {
		return c.viewReader()
	}
	reader := summaryReader{c.reader, c.store.inspector, filter.SummarizeAbove}
	if c.bridge != nil {
		return &bridge{storeReader: reader, leases: c.bridge.leases}
	}
	return reader
}

// A summaryReader is a storeReader that summarizes the queues with more than limit items.
type summaryReader struct {
	storeReader
	inspector dispatch.Inspector
	limit     int
}

func (r summaryReader) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	return r.inspector.ListSummarized(ctx, scope, r.limit)
}

func (r summaryReader) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return r.inspector.WatchSummarized(ctx, scope, r.limit, sink)
}

// A queueSummary is what a queueModel keeps of a dispatch.Summary.
type queueSummary struct {
	dispatch.Tally
	at     time.Time
	listed map[string]listedItem // by item ID
}

type listedItem struct {
	entryID string
	claimed bool
}

// putSummary replaces the model's items. Unchanged items keep their addresses, which consumers compare.
func (m *queueModel) putSummary(s *dispatch.Summary) {
	var previous map[string]listedItem
	if m.summary != nil {
		previous = m.summary.listed
	}
	listed := map[string]listedItem{}
	for _, state := range pagedStates {
		for _, e := range s.Items[state] {
			id := itemID(e.Queue.Name)
			if _, repeated := listed[id]; repeated {
				continue
			}
			listed[id] = (listedItem{e.ID, state == dispatch.Claimed})
			if previous[id].entryID != e.ID {
				delete(m.stored, id)
				m.put(e, id)
			}
		}
	}
	for id := range previous {
		if _, ok := listed[id]; !ok {
			delete(m.stored, id)
			m.markChanged(id)
		}
	}
	m.summary = &queueSummary{s.Tally, s.At, listed}
}

// summarySnapshot combines the summary with the claims, which are more recent and exclude expired sessions.
func (m *queueModel) summarySnapshot(name string) Object {
	workers, _ := firstOfEach(m.claims)
	o := Object{Kind: KindQueue, Name: name, Holding: len(workers), Entries: slices.Concat(workers, m.idleWorkers.Entries())}
	s := m.summary
	taken := min(len(workers), s.Claimed+s.Ready)
	omitted := map[ItemState]int{ItemTaken: taken, ItemReady: s.Claimed + s.Ready - taken, ItemDelayed: s.Delayed, ItemDead: s.Dead}
	state := QueueState{Pause: m.paused(o.Entries)}
	for _, item := range m.inOrder() {
		if item.Worker != nil || !s.listed[item.ID].claimed { // otherwise, the attempt has ended with an unknown result
			state.Items = append(state.Items, item)
			omitted[item.State(s.at)]--
		}
	}
	maps.DeleteFunc(omitted, func(_ ItemState, n int) bool { return n <= 0 })
	if len(omitted) > 0 {
		state.Omitted = omitted
	}
	o.State = state
	return o
}
