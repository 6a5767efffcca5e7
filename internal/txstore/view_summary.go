package txstore

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// After it has read summaries, a watch waits summaryRest times as long as that took, and at least minSummaryRest.
const (
	summaryRest    = 9
	minSummaryRest = 500 * time.Millisecond
)

// A summaryView replaces the items of large queues with summaries. It refreshes them in the background, so that counting
// does not delay the changes of other objects.
type summaryView struct {
	fullView
	limit int

	large      map[string]time.Time // when each summary becomes outdated; zero after a change
	sizes      map[string]int       // the number of items in each other queue
	largest    int                  // the maximum of limit and of the sizes in the snapshot
	unreported []*dispatch.Summary

	notBefore time.Time          // of the next refresh
	refreshed chan refresh       // nil unless a refresh is running
	cancel    context.CancelFunc // of that refresh
}

// A refresh is the result of reading summaries.
type refresh struct {
	summaries []*dispatch.Summary
	took      time.Duration
	err       error
}

func newSummaryView(all fullView, limit int) *summaryView {
	return &summaryView{fullView: all, limit: limit, largest: limit, large: map[string]time.Time{}, sizes: map[string]int{}}
}

func (v *summaryView) snapshot(ctx context.Context) (Snapshot, []Row, error) {
	began := time.Now()
	summaries, err := v.store.summarizeLarge(ctx, v.scope, v.limit)
	if err != nil {
		return Snapshot{}, nil, err
	}
	for _, s := range summaries {
		v.large[s.Queue] = time.Time{} // the queue may change before the snapshot's cursor
	}
	v.accept(refresh{summaries: summaries, took: time.Since(began)})
	snapshot, dead, err := v.store.readLive(ctx, v.scope, slices.Sorted(maps.Keys(v.large))...)
	for _, row := range snapshot.Rows {
		if row.Queue.Space == driver.SpaceItem {
			queue := Topic(row.Queue.Name)
			v.sizes[queue]++
			v.largest = max(v.largest, v.sizes[queue]) // prevents endless snapshots if the backend cannot summarize
		}
	}
	return snapshot, dead, err
}

func (v *summaryView) reread(ctx context.Context) (Snapshot, error) {
	for queue := range v.large {
		v.large[queue] = time.Time{} // in case the log lacks a change
	}
	return v.store.read(ctx, v.scope, slices.Sorted(maps.Keys(v.large))...)
}

// inLarge reports whether q is named like a part of a summarized queue.
func (v *summaryView) inLarge(q driver.Queue) bool {
	queue, _, isPart := strings.Cut(q.Name, driver.PartSeparator)
	_, large := v.large[queue]
	return isPart && large
}

func (v *summaryView) mirrors(q driver.Queue) bool {
	return q.Space != driver.SpaceItem || !v.inLarge(q)
}

func (v *summaryView) update(ctx context.Context, changes []Change) ([]Change, error) {
	for _, c := range changes {
		switch queue, space := Topic(c.Queue.Name), c.Queue.Space; {
		case (space == driver.SpaceItem || space == driver.SpaceClaim) && v.inLarge(c.Queue):
			v.large[queue] = time.Time{}
		case space != driver.SpaceItem:
		case c.Kind != Put:
			v.sizes[queue]--
			if v.sizes[queue] <= 0 {
				delete(v.sizes, queue)
			}
		case c.Replaces == 0:
			v.sizes[queue]++
			if v.sizes[queue]/2 >= v.largest {
				return nil, ErrCursorExpired
			}
		}
	}
	select {
	case r := <-v.refreshed:
		v.cancel()
		v.refreshed = nil
		if r.err != nil {
			return nil, r.err
		}
		v.accept(r)
	default:
		v.refreshIfDue(ctx)
	}
	return slices.DeleteFunc(changes, func(c Change) bool { return !v.mirrors(c.Queue) }), nil
}

// accept stores new summaries, and schedules the next refresh.
func (v *summaryView) accept(r refresh) {
	v.unreported, v.notBefore = r.summaries, time.Now().Add(max(minSummaryRest, summaryRest*r.took))
	for _, s := range r.summaries {
		if delayed := s.Items[dispatch.Delayed]; len(delayed) > 0 { // the log does not show that an item becomes due
			if due := dispatch.ReadHeader(delayed[0].Value, 0).Due; due.Before(v.large[s.Queue]) {
				v.large[s.Queue] = due
			}
		}
	}
}

// refreshIfDue starts to read the outdated summaries.
func (v *summaryView) refreshIfDue(ctx context.Context) {
	now := time.Now()
	if v.refreshed != nil || now.Before(v.notBefore) {
		return
	}
	var queues []string
	for queue, outdated := range v.large {
		if outdated.Before(now) {
			queues, v.large[queue] = append(queues, queue), now.Add(time.Hour)
		}
	}
	if len(queues) == 0 {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan refresh, 1)
	v.refreshed, v.cancel = result, cancel
	go func() {
		summaries, err := v.readSummaries(ctx, queues)
		result <- refresh{summaries, time.Since(now), err}
	}()
}

// readSummaries returns ErrCursorExpired if one of the queues must be read in full again.
func (v *summaryView) readSummaries(ctx context.Context, queues []string) (all []*dispatch.Summary, _ error) {
	for _, queue := range queues {
		summaries, err := v.store.summarizeLarge(ctx, driver.Scope{Name: queue + driver.PartSeparator, Prefix: true}, v.limit)
		if err != nil {
			return nil, err
		}
		if len(summaries) == 0 {
			return nil, ErrCursorExpired
		}
		all = append(all, summaries...)
	}
	return all, nil
}

func (v *summaryView) report(sink func(driver.Event)) {
	for _, s := range v.unreported {
		sink(driver.Event{Type: driver.Put, Entry: summaryEntry(s)})
	}
	v.unreported = nil
}

func (v *summaryView) close() {
	if v.refreshed != nil {
		v.cancel()
		<-v.refreshed
	}
}
