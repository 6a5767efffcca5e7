package lockapi

import (
	"context"
	"sync"

	"github.com/lockctl/lockctl/recipes"
)

// maxEnded is the number of holds that a backend remembers for each way of ending, so that frequent releases do not displace a
// rare expiry.
const maxEnded = 4096

// endedHolds remembers how recent holds have ended. It is safe for concurrent use.
type endedHolds struct {
	mu      sync.Mutex
	records map[holdIdentity]recipes.HoldRecord // with only Ended, End, By and Reason
	order   map[recipes.Ending][]holdIdentity   // oldest first
	added   chan struct{}                       // closed by the next add; nil if no request waits
}

type holdIdentity struct{ name, entry string }

// ApplyHold receives a hold record that the named backend has just reported.
func (h *Handler) ApplyHold(backend string, record recipes.HoldRecord) {
	if record.Kind.Family() != recipes.KindLock || !hasEnded(record) {
		return
	}
	for _, b := range h.backends {
		if b.Name == backend {
			b.ended.add(record)
		}
	}
}

func hasEnded(r recipes.HoldRecord) bool { return !r.Ended.IsZero() && r.End != recipes.EndUnknown }

func (e *endedHolds) add(r recipes.HoldRecord) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.records == nil {
		e.records, e.order = map[holdIdentity]recipes.HoldRecord{}, map[recipes.Ending][]holdIdentity{}
	}
	id, order := holdIdentity{r.Name, r.ID}, e.order[r.End]
	if len(order) == maxEnded {
		delete(e.records, order[0])
		order = order[1:]
	}
	e.records[id], e.order[r.End] = recipes.HoldRecord{Ended: r.Ended, End: r.End, By: r.By, Reason: r.Reason}, append(order, id)
	if e.added != nil {
		close(e.added)
		e.added = nil
	}
}

// get returns the record of a hold, or else a channel that is closed when it may have arrived.
func (e *endedHolds) get(key recipes.HoldKey) (recipes.HoldRecord, <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r, ok := e.records[holdIdentity{key.Name(), key.EntryID()}]; ok {
		return r, nil
	}
	if e.added == nil {
		e.added = make(chan struct{})
	}
	return recipes.HoldRecord{}, e.added
}

// findEnded returns the record of a hold that has ended, or the zero record once ctx is done. The watch may lag behind the
// request, and only the history has the holds that ended before this replica started.
func (b *backend) findEnded(ctx context.Context, key recipes.HoldKey) recipes.HoldRecord {
	record, added := b.ended.get(key)
	if added != nil && b.History != nil {
		for past, err := range b.History(ctx, key.Name()) {
			if err == nil && past.ID == key.EntryID() && hasEnded(past.HoldRecord) {
				return past.HoldRecord
			}
		}
	}
	for added != nil {
		select {
		case <-added:
		case <-ctx.Done():
			record, _ = b.ended.get(key) // the history may have used up the time
			return record
		}
		record, added = b.ended.get(key)
	}
	return record
}
