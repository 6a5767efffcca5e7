// Package itemindex decides which item of a work queue a worker should try to claim next. It affects only order and
// contention: the store decides whether a claim succeeds.
package itemindex

import (
	"cmp"
	"container/heap"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/mirror"
)

const (
	// MinBacklog is the number of ready items from which a queue has a backlog.
	MinBacklog = 64
	// skipDuration is how long an item is skipped after an attempt to claim it, unless the watch reports the outcome
	// sooner.
	skipDuration = 50 * time.Millisecond
	// backlogSkipDuration replaces skipDuration while there is a backlog. Watches lag more in a busy queue, and
	// skipping an item then leaves no worker idle.
	backlogSkipDuration = 500 * time.Millisecond
)

// A Version is the part of a stored item that determines when it is delivered.
type Version struct {
	EntryID  string // of the entry in the item's register
	Revision uint64 // of that entry
	Priority int
	First    uint64 // orders items of the same priority
	Due      time.Time
	Attempts int
	Dead     bool // the item is a dead letter
}

// An indexedItem is an item in an Index.
type indexedItem struct {
	Version // the latest of stored
	id      string
	stored  mirror.Register[Version]

	skipUntil time.Time
	passedAt  time.Time // when this process first preferred a later item; zero if it has not
	wonAt     uint64    // the revision that this process's claim wrote; 0 if none, or if the item has changed since
	picked    bool      // this process has tried to claim the item since it was last requeued
	requeued  bool      // the latest write gave the item back or replaced it, rather than counting an attempt

	heap     *itemHeap // nil if the item is claimed or dead
	position int       // in heap
}

// An itemClaim is an entry in the claim queue of an item.
type itemClaim struct {
	id      string
	session string // "" if the watch does not report it
	counted bool   // the claim is included in rivals
}

// An Index orders a queue's items for delivery. No operation takes more than logarithmic time per item that it
// affects. It is not safe for concurrent use.
//
// Items and claims come from separate watches, so either can be ahead of the other.
type Index struct {
	items   map[string]*indexedItem // by ID
	pending int                     // the number of items that are not dead letters
	claims  map[string][]itemClaim  // by item ID
	rivals  rivals

	// Each unclaimed, pending item is in one heap. Due times and skips use different clocks, so they can't share one.
	ready, delayed, skipped itemHeap
}

// New returns an empty index.
func New() *Index {
	return &Index{
		items: map[string]*indexedItem{}, claims: map[string][]itemClaim{}, rivals: rivals{sessions: map[string]*rival{}},
		ready: itemHeap{less: func(a, b *indexedItem) bool {
			return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.First, b.First), cmp.Compare(a.id, b.id)) < 0
		}},
		delayed: itemHeap{less: func(a, b *indexedItem) bool { return a.Due.Before(b.Due) }},
		skipped: itemHeap{less: func(a, b *indexedItem) bool { return a.skipUntil.Before(b.skipUntil) }},
	}
}

// Len returns the number of items, including dead letters.
func (x *Index) Len() int { return len(x.items) }

// Pending returns the number of items that are not dead letters.
func (x *Index) Pending() int { return x.pending }

// Ready returns the number of items that can be picked. Call Advance first.
func (x *Index) Ready() int { return x.ready.Len() }

// Version returns the latest version of an item, or the zero Version if the index lacks the item.
func (x *Index) Version(id string) Version {
	if item := x.items[id]; item != nil {
		return item.Version
	}
	return Version{}
}

// PutItem adds or updates an item. live is false if the version is part of a listing.
func (x *Index) PutItem(id string, version Version, live bool, now time.Time) {
	item := x.items[id]
	isNew := item == nil
	if isNew {
		item = &indexedItem{id: id, Version: Version{Dead: true}} // not counted as pending yet
		x.items[id] = item
	}
	item.stored.Put(driver.Entry{ID: version.EntryID, Revision: version.Revision}, version)
	if item.wonAt != 0 && version.Revision > item.wonAt {
		item.wonAt, item.skipUntil = 0, time.Time{}
	}
	switch {
	case !live:
	case version.Attempts > item.Attempts: // a worker has claimed the item, even if the claim is not visible yet
		item.requeued = false
		x.awaitOutcome(item, now)
	case !isNew:
		x.endAttempt(item, now)
		item.requeued, item.skipUntil = true, time.Time{}
	}
	x.setVersion(item, item.stored.Latest(), now)
}

// RemoveItem removes an entry of an item's register, and the item if that was its only entry.
func (x *Index) RemoveItem(id, entryID string, now time.Time) {
	item := x.items[id]
	if item == nil {
		return
	}
	item.stored.Remove(entryID)
	if !item.stored.Empty() {
		x.setVersion(item, item.stored.Latest(), now)
		return
	}
	x.endAttempt(item, now)
	x.setVersion(item, Version{Dead: true}, now)
	delete(x.items, item.id)
}

// endAttempt records that an item was acknowledged or requeued.
func (x *Index) endAttempt(item *indexedItem, now time.Time) {
	if !item.picked {
		x.rivals.finished(now)
	}
	item.picked, item.passedAt = false, time.Time{}
}

func (x *Index) setVersion(item *indexedItem, version Version, now time.Time) {
	switch {
	case item.Dead && !version.Dead:
		x.pending++
	case !item.Dead && version.Dead:
		x.pending--
	}
	item.Version = version
	x.place(item, now)
}

// ClearItems removes all items.
func (x *Index) ClearItems() {
	x.items, x.pending = map[string]*indexedItem{}, 0
	x.ready.items, x.delayed.items, x.skipped.items = nil, nil, nil
}

// PutClaim adds a claim on the item with the given ID. session is empty if the watch does not report it.
func (x *Index) PutClaim(id, claimID, session string, now time.Time) {
	if x.findClaim(id, claimID) >= 0 {
		return
	}
	item := x.items[id]
	// Without a session, a claim on an item that this process picked is presumably its own.
	claim := itemClaim{id: claimID, session: session, counted: session != "" || item != nil && !item.picked}
	x.claims[id] = append(x.claims[id], claim)
	if claim.counted {
		x.rivals.addClaims(claim.session, 1, now)
	}
	if item != nil {
		x.place(item, now)
	}
}

func (x *Index) findClaim(id, claimID string) int {
	return slices.IndexFunc(x.claims[id], func(c itemClaim) bool { return c.id == claimID })
}

// HasWorkers reports whether any claim certainly belongs to a worker. Another program may have left other entries.
func (x *Index) HasWorkers() bool {
	for id, claims := range x.claims {
		if claims[0].session != "" || x.items[id] != nil {
			return true
		}
	}
	return false
}

// RemoveClaim removes a claim on the item with the given ID.
func (x *Index) RemoveClaim(id, claimID string, now time.Time) {
	claims, i := x.claims[id], x.findClaim(id, claimID)
	if i < 0 {
		return
	}
	if claims[i].counted {
		x.rivals.addClaims(claims[i].session, -1, now)
	}
	x.claims[id] = slices.Delete(claims, i, i+1)
	if len(claims) == 1 {
		delete(x.claims, id)
	}
	if item := x.items[id]; item != nil {
		item.skipUntil = (time.Time{})
		if !item.requeued {
			x.awaitOutcome(item, now)
		}
		x.place(item, now)
	}
}

// ClearClaims removes all claims.
func (x *Index) ClearClaims(now time.Time) {
	for id, claims := range x.claims {
		for _, claim := range slices.Clone(claims) {
			x.RemoveClaim(id, claim.id, now)
		}
	}
}

// awaitOutcome skips an item that was claimed and has probably been acknowledged, if there are enough others or the
// claim was this process's own.
func (x *Index) awaitOutcome(item *indexedItem, now time.Time) {
	if x.hasBacklog() || item.wonAt != 0 {
		item.skipUntil = now.Add(backlogSkipDuration)
	}
}

// MarkWon records that this process has claimed an item, and has written the given revision.
func (x *Index) MarkWon(id string, revision uint64, now time.Time) {
	if item := x.items[id]; item != nil && item.Revision <= revision {
		item.wonAt = revision
		x.awaitOutcome(item, now)
		x.place(item, now)
	}
}

// markPicked skips an item that this process is about to claim.
func (x *Index) markPicked(item *indexedItem, now time.Time) {
	item.picked, item.requeued, item.skipUntil = true, false, now.Add(skipDuration)
	x.awaitOutcome(item, now)
	x.place(item, now)
}

// Unskip makes an item available again after a failed attempt to claim it.
func (x *Index) Unskip(id string, now time.Time) {
	if item := x.items[id]; item != nil {
		item.skipUntil = time.Time{}
		x.place(item, now)
	}
}

func (x *Index) hasBacklog() bool { return x.ready.Len() >= MinBacklog }

// place moves an item to the heap that matches its state.
func (x *Index) place(item *indexedItem, now time.Time) {
	if item.heap != nil {
		heap.Remove(item.heap, item.position)
	}
	switch {
	case item.Dead || len(x.claims[item.id]) > 0:
	case item.Due.After(now):
		heap.Push(&x.delayed, item)
	case item.skipUntil.After(now):
		heap.Push(&x.skipped, item)
	default:
		heap.Push(&x.ready, item)
	}
}

// Advance makes the items ready whose time has come, and returns the time until that may happen again. If no item
// is delayed or skipped, that is the maximum duration.
func (x *Index) Advance(now time.Time) (wait time.Duration) {
	for x.skipped.Len() > 0 && !x.skipped.items[0].skipUntil.After(now) {
		x.place(x.skipped.items[0], now)
	}
	for x.delayed.Len() > 0 && !x.delayed.items[0].Due.After(now) {
		x.place(x.delayed.items[0], now)
	}
	wait = math.MaxInt64
	if x.skipped.Len() > 0 {
		wait = min(wait, x.skipped.items[0].skipUntil.Sub(now))
	}
	if x.delayed.Len() > 0 {
		wait = min(wait, x.delayed.items[0].Due.Sub(now))
	}
	return wait
}

// head returns up to limit ready items of the highest priority, in order.
func (x *Index) head(limit int) []*indexedItem {
	// The next item is always a child of an earlier one, so the search touches at most 2*limit items.
	all := x.ready.items
	head := make([]*indexedItem, 0, min(limit, len(all)))
	frontier := slices.Clone(all[:min(1, len(all))]) // in reverse order
	for len(frontier) > 0 && len(head) < limit {
		item := frontier[len(frontier)-1]
		if item.Priority < all[0].Priority {
			break
		}
		head, frontier = append(head, item), frontier[:len(frontier)-1]
		for _, child := range all[min(2*item.position+1, len(all)):min(2*item.position+3, len(all))] {
			i := sort.Search(len(frontier), func(i int) bool { return x.ready.less(frontier[i], child) })
			frontier = slices.Insert(frontier, i, child)
		}
	}
	return head
}
