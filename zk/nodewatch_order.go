package zk

import (
	"cmp"
	"maps"
	"slices"
)

// An arrival is the work items that one listing has added. A nodeWatcher reads them concurrently, but reports them in the order of
// their creation, because an idle worker takes the first item that it sees.
type arrival struct {
	size    int
	updates map[string]queueUpdate // the latest for each path
}

// holdUntilRead holds back the updates of queues until all of them, and those of earlier calls, have been read.
func (w *nodeWatcher) holdUntilRead(queues []*queueState) {
	if len(queues) == 0 {
		return
	}
	a := &arrival{size: len(queues), updates: map[string]queueUpdate{}}
	for _, q := range queues {
		q.arrival = a
	}
	w.arrivals = append(w.arrivals, a)
}

// receiveUpdate applies an update, unless it must be held back.
func (w *nodeWatcher) receiveUpdate(u queueUpdate) {
	a := w.queues[u.dir].arrival
	if a == nil {
		w.applyUpdate(u)
		return
	}
	a.updates[u.dir] = u
	for len(w.arrivals) > 0 && len(w.arrivals[0].updates) == w.arrivals[0].size {
		for _, u := range slices.SortedFunc(maps.Values(w.arrivals[0].updates), compareUpdates) {
			w.queues[u.dir].arrival = nil
			w.applyUpdate(u)
		}
		w.arrivals = slices.Delete(w.arrivals, 0, 1)
	}
}

func compareUpdates(a, b queueUpdate) int {
	revision := func(u queueUpdate) uint64 {
		if len(u.entries) == 0 {
			return 0
		}
		return u.entries[0].Revision
	}
	return cmp.Or(cmp.Compare(revision(a), revision(b)), cmp.Compare(a.queue.Name, b.queue.Name))
}
