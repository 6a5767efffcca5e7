package recipes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// viewLinger is how long a queue's watch outlasts the last Take, so that a worker
	// that takes one item after the other does not read the queue each time. What took
	// long to begin, for there are many items or the service is slow, is kept for
	// lingerPart times as long, up to lingerLimit.
	viewLinger  = 2 * time.Second
	lingerPart  = 20
	lingerLimit = time.Minute
	// asideFor is how long an item is passed over that was found to be other than the
	// watch shows, unless the watch shows a change to it earlier.
	asideFor = 50 * time.Millisecond
	// maxSpread bounds how far from the first item a worker looks for one.
	maxSpread = 64
	// lookAgain is the longest wait for a change; nothing depends on it.
	lookAgain = time.Minute
)

// An itemView is what a watch shows of a queue's items and of the claims on them.
// It may lag behind; what it shows is checked before anything is done.
type itemView struct {
	stop  context.CancelFunc
	begun time.Time

	mu      sync.Mutex
	items   map[string]itemRecord // by ID, without their values; dead letters are left out
	claims  map[string]string     // the sessions that work on items
	aside   map[string]time.Time  // items that are left alone, until when
	live    map[string]bool       // by space: the watch is up to date
	took    time.Duration         // until both were for the first time
	changed chan struct{}         // closed at each change, then replaced
	err     error                 // why the watch has ended
	pause   *pauseView            // nil for none
	without time.Time             // when the queue was last seen without one; zero for never

	users  int         // guarded by the queue's mutex, as is linger
	linger *time.Timer // ends the watch; runs while there are no users
}

// watch returns the queue's view. If there is none it starts one, or returns nil if that is
// not wanted.
func (q *Queue[T]) watch(start bool) *itemView {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.view == nil || q.view.ended() != nil {
		if !start {
			return nil
		}
		ctx, stop := context.WithCancel(q.client.ctx)
		q.view = &itemView{
			stop: stop, begun: time.Now(), items: map[string]itemRecord{}, claims: map[string]string{}, aside: map[string]time.Time{},
			live: map[string]bool{}, changed: make(chan struct{}), without: q.unpaused,
		}
		q.view.watchSpace(ctx, q.client, q.scope(driver.SpaceItem), eachItem)
		q.view.watchSpace(ctx, q.client, q.scope(driver.SpaceClaim), itself)
	}
	if q.view.linger != nil {
		q.view.linger.Stop()
	}
	q.view.users++
	return q.view
}

// unwatch ends the watch when it has not been used for a while.
func (q *Queue[T]) unwatch(v *itemView) {
	q.mu.Lock()
	defer q.mu.Unlock()
	v.users--
	q.unpaused = v.unpaused()
	if v.users > 0 {
		return
	}
	if v.ended() != nil {
		v.stop()
		return
	}
	if v.linger == nil {
		v.linger = time.AfterFunc(v.lingers(), func() { q.forget(v) })
		return
	}
	v.linger.Reset(v.lingers())
}

// lingers is for how long the view is worth being kept.
func (v *itemView) lingers() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	return min(max(viewLinger, lingerPart*v.took), lingerLimit)
}

// forget ends a watch that nobody uses.
func (q *Queue[T]) forget(v *itemView) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if v.users > 0 {
		return
	}
	v.stop()
	if q.view == v {
		q.view = nil
	}
}

// watchSpace keeps one space of the view up to date until the context ends.
func (v *itemView) watchSpace(ctx context.Context, c *Client, scope driver.Scope, locate locator) {
	if !c.start(func() {
		for change, err := range c.show(ctx, scope, newPicture(locate, Filter{})) {
			v.apply(scope.Space, change, err)
		}
	}) {
		v.apply(scope.Space, Change{}, ErrClosed)
	}
}

func (v *itemView) apply(space string, change Change, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	id := idOf(change.Object.Name)
	switch {
	case err != nil:
		v.err = err
	case change.Kind != ObjectChanged:
		v.live[space] = change.Kind == WatchSynced
		if v.took == 0 && v.isLive() {
			v.took = time.Since(v.begun)
		}
	case space == driver.SpaceClaim && id == "":
		v.showPause(change.Object.Entries, time.Now())
	case space == driver.SpaceClaim:
		delete(v.aside, id)
		delete(v.claims, id)
		if len(change.Object.Entries) > 0 {
			v.claims[id] = change.Object.Entries[0].Session
		}
	default:
		delete(v.aside, id)
		delete(v.items, id)
		if item, ok := change.Object.State.(itemState); ok && item.Dead == "" {
			v.items[id] = itemRecord(item)
		}
	}
	close(v.changed)
	v.changed = make(chan struct{})
}

func (v *itemView) ended() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.err
}

// setAside leaves an item alone for a moment.
func (v *itemView) setAside(id string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.aside[id] = time.Now().Add(asideFor)
}

// next is the first item that is due and seems free, or "" with the time after
// which there may be one, and a channel that is closed when something changes.
func (v *itemView) next(now time.Time) (id string, wait time.Duration, changed <-chan struct{}, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.err != nil || !v.isLive() {
		return "", lookAgain, v.changed, v.err
	}
	if left := v.pausedFor(now); left > 0 {
		return "", left, v.changed, nil
	}
	first, _, wait := v.free(now, 1)
	if len(first) > 0 {
		id = first[0].id
	}
	return id, wait, v.changed, nil
}

// any is one of the first items, if there are several that seem free: of the more the more
// others work on, so that those who look at the same time don't all try the same.
func (v *itemView) any(now time.Time, session string) (id string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.err != nil || !v.isLive() || v.pausedFor(now) > 0 {
		return ""
	}
	busy := 0
	for _, by := range v.claims {
		if by != session {
			busy++
		}
	}
	first, all, _ := v.free(now, min(1+2*busy, maxSpread))
	if all < 2 { // the last is for who waits in line
		return ""
	}
	return first[rand.N(len(first))].id
}

func (v *itemView) isLive() bool { return v.live[driver.SpaceItem] && v.live[driver.SpaceClaim] }

// A freeItem is one that seems free.
type freeItem struct {
	id  string
	rec itemRecord
}

// free returns the first items that are due and seem free, in order, up to most of one
// priority; how many there are in all; and the time after which there may be more.
func (v *itemView) free(now time.Time, most int) (first []freeItem, all int, wait time.Duration) {
	wait = lookAgain
	for id, rec := range v.items {
		until := rec.Due
		if passed, ok := v.aside[id]; ok && passed.After(until) {
			until = passed
		}
		switch {
		case v.claims[id] != "":
			continue
		case until.After(now):
			wait = min(wait, until.Sub(now))
			continue
		}
		all++
		i := len(first)
		for i > 0 && rec.before(&first[i-1].rec) < 0 {
			i--
		}
		if i < most {
			first = slices.Insert(first, i, freeItem{id, rec})[:min(len(first)+1, most)]
		}
	}
	for passed, until := range v.aside {
		if !until.After(now) {
			delete(v.aside, passed)
		}
	}
	for len(first) > 1 && first[len(first)-1].rec.Priority < first[0].rec.Priority {
		first = first[:len(first)-1]
	}
	return first, all, wait
}

// A QueuedItem is a read-only view of a queue item. Its contents were written by other processes.
type QueuedItem[T any] struct {
	ItemInfo
	Value T               // the zero value if the stored value cannot be decoded as a T
	Raw   json.RawMessage // the stored JSON, repaired where strict parsers would reject it
	// Failures holds the last 10 failures that workers reported, oldest first.
	Failures []Failure
}

// List returns the waiting and claimed items, in the order in which they would be delivered if all were due.
// It costs two reads, which fetch the whole queue. It returns [ErrUnavailable], [ErrDenied], [ErrClosed] or
// the context's error.
func (q *Queue[T]) List(ctx context.Context) ([]QueuedItem[T], error) { return q.list(ctx, false) }

// DeadLetters returns the items that are no longer delivered. They stay in the queue until [Queue.Revive] or
// [Queue.Remove] is called. The order, costs and errors are the same as for [Queue.List].
func (q *Queue[T]) DeadLetters(ctx context.Context) ([]QueuedItem[T], error) {
	return q.list(ctx, true)
}

// Len returns the number of items that [Queue.List] would return. It has the same costs and errors.
func (q *Queue[T]) Len(ctx context.Context) (int, error) {
	items, err := q.List(ctx)
	return len(items), err
}

func (q *Queue[T]) list(ctx context.Context, dead bool) ([]QueuedItem[T], error) {
	items, err := q.read(ctx, q.scope(driver.SpaceItem), q.scope(driver.SpaceClaim))
	if err != nil {
		return nil, fmt.Errorf("list queue %q: %w", q.name, err)
	}
	return slices.DeleteFunc(items, func(item QueuedItem[T]) bool { return (item.Dead != "") != dead }), nil
}

// Item returns the item or dead letter with the given ID. It costs two small reads. It returns [ErrConflict]
// if there is no such item, and otherwise the errors of [Queue.List].
func (q *Queue[T]) Item(ctx context.Context, id string) (QueuedItem[T], error) {
	var none QueuedItem[T]
	if problem := textProblem(id, maxItemID); problem != "" || id == "" {
		return none, &InvalidError{Field: "id", Problem: cmp.Or(problem, "is empty")}
	}
	name := q.item(id).Name
	items, err := q.read(ctx, driver.Scope{Space: driver.SpaceItem, Name: name}, driver.Scope{Space: driver.SpaceClaim, Name: name})
	if err == nil && len(items) == 0 {
		err = fmt.Errorf("%w: no such item", ErrConflict)
	}
	if err != nil {
		return none, fmt.Errorf("read item %s of queue %q: %w", id, q.name, err)
	}
	return items[0], nil
}

// read reads items, and who works on them.
func (q *Queue[T]) read(ctx context.Context, items, claimed driver.Scope) ([]QueuedItem[T], error) {
	entries, err := q.client.list(ctx, items)
	if err != nil {
		return nil, err
	}
	claims, err := q.client.list(ctx, claimed)
	if err != nil {
		return nil, err
	}
	m, records := newQueueModel(), map[string]itemRecord{}
	for _, e := range entries {
		rec, id := readRecord(e), idOf(e.Queue.Name)
		m.item(e, id, &rec)
		records[id] = rec // for a moment there may be two entries, the latest last
	}
	for _, e := range claims {
		m.put(e, idOf(e.Queue.Name))
	}
	found := make([]QueuedItem[T], 0, len(m.ordered))
	for _, info := range m.ordered {
		rec := records[info.ID]
		item := QueuedItem[T]{ItemInfo: *info, Raw: strictjson.Repair(rec.Value), Failures: rec.Failures}
		if decodeValue(rec.Value, &item.Value) != nil {
			item.Value = *new(T)
		}
		found = append(found, item)
	}
	return found, nil
}

// Revive requeues a dead letter at its original position and resets its attempt count. It returns
// [ErrConflict] if there is no dead letter with the given ID, and otherwise the errors of [Item.Ack].
func (q *Queue[T]) Revive(ctx context.Context, id string) error {
	return q.settleIdle(ctx, "revive item %s in queue %q: %w", id, func(rec *itemRecord) (*itemRecord, error) {
		switch {
		case rec.Dead == "":
			return nil, fmt.Errorf("%w: no such dead letter", ErrConflict)
		case rec.Write == "": // it can't be read
			return nil, fmt.Errorf("%w: %s", ErrConflict, deadReason(rec.Dead))
		}
		rec.Dead, rec.Attempts, rec.Due = "", 0, time.Time{}
		return rec, nil
	})
}

// Remove deletes a waiting item or a dead letter. It returns [ErrConflict] if the item does not exist or is
// claimed by a worker, and otherwise the errors of [Item.Ack].
func (q *Queue[T]) Remove(ctx context.Context, id string) error {
	return q.settleIdle(ctx, "remove item %s from queue %q: %w", id, func(*itemRecord) (*itemRecord, error) { return nil, nil })
}

// settleIdle writes what becomes of an item that nobody works on, nil for its removal. format is the format of
// the error, with verbs for the ID, the queue's name and the cause.
func (q *Queue[T]) settleIdle(ctx context.Context, format, id string, next func(*itemRecord) (*itemRecord, error)) error {
	if problem := textProblem(id, maxItemID); problem != "" || id == "" {
		return &InvalidError{Field: "id", Problem: cmp.Or(problem, "is empty")}
	}
	at := q.item(id)
	entry, rec, err := q.client.readItem(ctx, at)
	if err == nil && entry.ID == "" {
		err = fmt.Errorf("%w: no such item", ErrConflict)
	}
	if err == nil && rec.Dead == "" { // whoever claims it later changes it
		var claims []driver.Entry
		if claims, err = q.client.list(ctx, driver.Scope{Space: driver.SpaceClaim, Name: at.Name}); len(claims) > 0 {
			err = fmt.Errorf("%w: the item is claimed by %s", ErrConflict, readEntry(claims[0]).who())
		}
	}
	var written *itemRecord
	if err == nil {
		written, err = next(&rec)
	}
	if err == nil {
		_, err = q.client.swapItem(ctx, entry, written)
	}
	if errors.Is(err, errItemChanged) {
		err = fmt.Errorf("%w: another client changed the item first", ErrConflict)
	}
	if err != nil {
		return fmt.Errorf(format, id, q.name, err)
	}
	return nil
}
