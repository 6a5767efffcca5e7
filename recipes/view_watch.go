package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A ChangeKind identifies what a [Change] reports.
type ChangeKind int

// The kinds of changes. See [Client.Watch].
const (
	// ObjectChanged reports a new, changed or removed object.
	ObjectChanged ChangeKind = iota + 1
	// WatchSynced reports that the current state has been delivered in full. Later changes are live.
	WatchSynced
	// WatchLost reports that the backend is unreachable, so the delivered state may be stale. The watch keeps
	// retrying, and reports WatchSynced when it has caught up.
	WatchLost
)

// A Change is one element of the sequence that [Client.Watch] yields.
type Change struct {
	Kind   ChangeKind
	Object Object // set for ObjectChanged; see Object.Gone
	Err    error  // set for WatchLost: the connection error
}

// Watch streams the objects that match the filter: first the current state of each, then [WatchSynced], and
// then every change. If an object is removed, or a lock changes to a kind that the filter excludes, Watch
// yields an object for which [Object.Gone] is true.
//
// A slow consumer skips intermediate states and receives the latest state of each object, so memory use is
// bounded by the number of objects. The final state is always delivered.
//
// The sequence ends without an error when ctx is done or the consumer stops iterating. It ends with an error
// if retrying cannot help: [ErrInvalid], [ErrDenied] or [ErrClosed].
//
// Watch does not need a session. On etcd it costs one watch with any filter. On ZooKeeper 3.6 and later, it
// costs one watch if the filter has no name or prefix. Otherwise it costs one watch for each namespace, wait
// queue and entry. If the selected kinds span several namespaces, as queues, semaphores, double barriers and
// [Once] do, the watch covers all namespaces.
func (c *Client) Watch(ctx context.Context, filter Filter) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		if err := filter.validate(); err != nil {
			yield(Change{}, err)
			return
		}
		within := space{}
		if all := spaces(filter.Kinds); len(all) == 1 {
			within = all[0]
		}
		for change, err := range c.show(ctx, filter.scope(within), newPicture(partOf, filter)) {
			if !yield(change, err) {
				return
			}
		}
	}
}

// watchQueues watches the queues in scope, whatever recipe they are of, each as an object by
// itself. It yields and ends as Watch does.
func (c *Client) watchQueues(ctx context.Context, scope driver.Scope) iter.Seq2[Change, error] {
	return c.show(ctx, scope, newPicture(itself, Filter{}))
}

// show yields what is new in a picture of the scope.
func (c *Client) show(ctx context.Context, scope driver.Scope, p *picture) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.ctx, cancel)()

		ended := make(chan error, 1)
		if !c.start(func() { ended <- c.view.Watch(ctx, scope, p.apply) }) {
			yield(Change{}, ErrClosed)
			return
		}
		for {
			select {
			case <-p.wake:
				for _, change := range p.take() {
					if !yield(change, nil) {
						return
					}
				}
			case err := <-ended:
				switch {
				case c.ctx.Err() != nil:
					yield(Change{}, ErrClosed)
				case ctx.Err() == nil || errors.Is(err, driver.ErrDenied):
					yield(Change{}, fmt.Errorf("watch: %w", fault(err)))
				}
				return
			}
		}
	}
}

// A picture is what a watch has seen. The driver applies events on one side, the
// consumer takes what has changed since it last asked on the other.
type picture struct {
	wake   chan struct{} // has a value when there is something to take
	locate locator
	filter Filter
	whole  bool // locks are as Client.Inspect shows them

	mu     sync.Mutex
	live   map[objectKey]*sight
	next   map[objectKey]*sight // being filled, between Reset and Synced
	dirty  []objectKey          // to report, each once
	synced bool                 // to be reported
	lost   error                // to be reported
}

// A sight is what a picture has of an object.
type sight struct {
	model
	shown Kind // as reported last; "" if that was as gone, or not at all
	dirty bool // it is among those to report
}

func newPicture(locate locator, filter Filter) *picture {
	return &picture{
		wake: make(chan struct{}, 1), locate: locate, filter: filter,
		live: map[objectKey]*sight{},
	}
}

func (p *picture) apply(ev driver.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch ev.Type {
	case driver.Reset:
		p.next = make(map[objectKey]*sight, len(p.live))
	case driver.Put, driver.Delete:
		p.change(ev)
	case driver.Synced:
		p.adopt()
		p.synced, p.lost = true, nil
	case driver.Lost:
		p.synced, p.lost = false, ev.Err
	}
	if p.synced || p.lost != nil || len(p.dirty) > 0 {
		select {
		case p.wake <- struct{}{}:
		default:
		}
	}
}

// change takes in an entry, or its end.
func (p *picture) change(ev driver.Event) {
	q := ev.Entry.Queue
	key, part, ok := p.locate(q)
	if !ok {
		return
	}
	sights := p.live
	if p.next != nil {
		sights = p.next
	}
	s := sights[key]
	if s == nil {
		s = &sight{model: key.family.model()}
		if lock, ok := s.model.(*lockModel); ok {
			lock.whole = lock.whole || p.whole
		}
		sights[key] = s
	}
	if ev.Type == driver.Put {
		s.put(ev.Entry, part)
	} else {
		s.remove(q, part, ev.Entry.ID)
	}
	if p.next == nil { // it has changed now
		if lock, ok := s.model.(*lockModel); ok {
			lock.turn(time.Now())
		}
		if !s.dirty {
			s.dirty, p.dirty = true, append(p.dirty, key)
		}
	}
}

// adopt makes the picture filled since Reset the live one. What was known of a
// holder that is still first stays known.
func (p *picture) adopt() {
	if p.next == nil {
		return
	}
	for key, old := range p.live {
		s := p.next[key]
		if s == nil { // it is gone
			s = &sight{model: key.family.model()}
			p.next[key] = s
		}
		s.shown = old.shown
		if lock, ok := s.model.(*lockModel); ok {
			lock.succeed(old.model)
		}
	}
	p.dirty = make([]objectKey, 0, len(p.next))
	for key, s := range p.next {
		s.dirty, p.dirty = true, append(p.dirty, key)
		if lock, ok := s.model.(*lockModel); ok {
			lock.turn(time.Time{})
		}
	}
	p.live, p.next = p.next, nil
}

// take returns what there is to report, objects in order.
func (p *picture) take() []Change {
	p.mu.Lock()
	defer p.mu.Unlock()
	changes := make([]Change, 0, len(p.dirty)+1)
	for _, key := range p.dirty {
		if o, ok := p.report(key); ok {
			changes = append(changes, Change{Kind: ObjectChanged, Object: o})
		}
	}
	slices.SortFunc(changes, func(a, b Change) int { return compareObjects(a.Object, b.Object) })
	p.dirty = nil
	if p.synced {
		changes = append(changes, Change{Kind: WatchSynced})
	}
	if p.lost != nil {
		changes = append(changes, Change{Kind: WatchLost, Err: fault(p.lost)})
	}
	p.synced, p.lost = false, nil
	return changes
}

// report returns an object as it is now, unless that is of no interest to whoever
// filters.
func (p *picture) report(key objectKey) (o Object, ok bool) {
	s := p.live[key]
	before := s.shown
	s.shown, s.dirty = "", false
	o = s.look(key.name)
	if s.empty() {
		delete(p.live, key)
	}
	if o.Gone() {
		o.Kind = cmp.Or(before, o.Kind)
	}
	switch {
	case !p.filter.has(o):
		return Object{Kind: before, Name: key.name}, before != ""
	case !o.Gone():
		s.shown = o.Kind
	}
	return o, true
}

// objects returns the objects that exist, of a picture that was listed, in order.
func (p *picture) objects() []Object {
	objects := []Object{}
	for key, s := range p.live {
		if o := s.look(key.name); p.filter.has(o) && !o.Gone() {
			objects = append(objects, o)
		}
	}
	slices.SortFunc(objects, compareObjects)
	return objects
}

func compareObjects(a, b Object) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
}
