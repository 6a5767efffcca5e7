package console

import (
	"container/list"
	"context"
	"crypto/rand"
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/tidwall/btree"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// maxGone is how many objects that are gone are remembered, for their records and
	// so that pages can be told that they went; or an eighth of all objects, if that is more.
	maxGone = 1000
	// retryDenied is how long the console waits before it asks a service again that
	// refused it.
	retryDenied = 15 * time.Second
)

// errStopped is why backends are not live once the console has stopped.
var errStopped = errors.New("the console has stopped")

// A hub is the picture of all backends that every page is made from. Watches change
// it, viewers read it.
type hub struct {
	epoch string
	now   func() time.Time
	began time.Time
	site  site
	// linger is for how long lists still show what has gone, in its place: locks that are much used come back at once.
	linger time.Duration
	// discreet has the hub forget at once why attempts at work have failed: it can be as private as the work, and there are
	// viewers of whom nobody knows who they are.
	discreet bool
	// quoting are the rules whose problems reach the hub without the error that they quote, see withError.
	quoting []problems.Rule
	// heardActs is told what people have done on a backend; nil for nobody.
	heardActs func(backend string, acts []recipes.Act)
	// sees reports whether pages may show an object of a backend, or with no name that backend; nil for all.
	sees func(backend, name string) bool
	// acknowledges reports whether the readers of its pages may acknowledge a problem; nil for all.
	acknowledges func(problems.Problem) bool

	ctx  context.Context // ends with the console, after the watches
	stop context.CancelFunc

	mu       sync.Mutex
	revision uint64 // of the latest change
	floor    uint64 // what changed up to here may be forgotten
	backends []*backend
	slots    map[string]*slot // by key
	order    *list.List       // of *slot, the one that changed last at the back
	gone     *list.List       // of *slot, those of which there is nothing, the oldest in front
	forgot   bool             // some of what has gone is not known any more
	listings map[filter]*listing
	busy     bool      // changing so many objects that the listings are made anew after that
	counters *counters // of what happens
	rendered rowCache
	status   []part              // the state of the backends
	verdict  verdict             // what the judge has found for this hub
	needs    map[string]needList // the parts that show it, by ID
	sums     sums                // the summaries and the kinds; made when they are asked for
	told     sums                // those that pages of the list are told; nil if they are to be told newer ones
	toldAt   time.Time
	tellSums *time.Timer   // has them told newer ones, or nil
	changed  chan struct{} // closed and replaced with every change
}

// A slot is the place of one object in the hub.
type slot struct {
	card  *card
	place *list.Element // in order
	gone  *list.Element // in gone, or nil
	shown bool          // in lists; what is gone is for a while
	due   *time.Timer   // makes the card anew when an item's delay has passed, or takes it off the lists; or nil
}

type state string

// The states of a backend.
const (
	stateConnecting state = "connecting" // not heard of yet
	stateLive       state = "live"
	stateLost       state = "lost" // what is shown of it may be out of date
)

// backend is a service and what its watch says of it. The hub's mutex guards
// what changes.
type backend struct {
	name   string
	former string // another name for it, or ""
	short  string // what tells it from the others
	client Watcher
	leases bool // see Backend.LocksOnly

	state state
	since time.Time // of the state
	known bool      // it was live once
	err   string    // why it is lost
	shown *backendView
	acts  map[string][]recipes.Act // what people have done lately, by the keys of the objects

	count   tally                // of what there is
	longest *btree.BTreeG[*card] // the locks of which passing is true, the one that is held for longest in front

	// seen has the keys of the objects that the watch has reported since it began, until
	// it has reported all there are; nil after that.
	seen map[string]bool
}

func newHub(backends []Backend, s site, now func() time.Time) *hub {
	h := &hub{
		epoch: rand.Text(), now: now, began: now(), site: s, linger: 5 * time.Second,
		slots: map[string]*slot{}, counters: newCounters(), order: list.New(), gone: list.New(), changed: make(chan struct{}),
		listings: map[filter]*listing{}, needs: map[string]needList{},
	}
	h.use(newFilter(listQuery{})) // most pages want it, so it stays
	h.ctx, h.stop = context.WithCancel(context.Background())
	short := shortNames(backends)
	for i, b := range backends {
		h.backends = append(h.backends, &backend{
			name: b.Name, former: b.Former, short: short[i], client: b.Client, state: stateConnecting, since: now(),
			leases: b.withDefaults().LocksOnly, count: newTally(), longest: sortedBy(order{column: "held"}),
		})
	}
	h.revise()
	h.floor = h.revision // revision 0 is a page that knows nothing
	h.restate()
	return h
}

// run follows all backends until the context ends.
func (h *hub) run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, b := range h.backends {
		wg.Go(func() { h.follow(ctx, b) })
		wg.Go(func() { h.followActs(ctx, b) })
	}
	wg.Wait()
	<-ctx.Done() // all clients may have been closed before
}

// end ends the streams, and whatever was to happen later.
func (h *hub) end() {
	h.stop()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.tellSums != nil {
		h.tellSums.Stop()
	}
	for _, s := range h.slots {
		if s.due != nil {
			s.due.Stop()
		}
	}
}

// follow watches one backend, and starts over when the watch says that trying
// again can't help: credentials can be put right on the service.
func (h *hub) follow(ctx context.Context, b *backend) {
	for {
		err := h.watch(ctx, b)
		if ctx.Err() != nil {
			h.lose(b, errStopped)
			return
		}
		h.lose(b, err)
		if errors.Is(err, recipes.ErrClosed) {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryDenied):
		}
	}
}

func (h *hub) watch(ctx context.Context, b *backend) error {
	h.mu.Lock()
	b.seen = map[string]bool{}
	h.mu.Unlock()
	for change, err := range b.client.Watch(ctx, recipes.Filter{}) {
		if err != nil {
			return err
		}
		switch change.Kind {
		case recipes.ObjectChanged:
			h.set(b, change.Object)
		case recipes.WatchSynced:
			h.synced(b)
		case recipes.WatchLost:
			h.lose(b, change.Err)
		}
	}
	return ctx.Err()
}

// set takes in what the watch says of an object.
func (h *hub) set(b *backend, o recipes.Object) {
	o = election.InOrder(o)
	if h.discreet {
		forgetErrors(o)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	key := cardKey(b.name, o)
	if b.seen != nil {
		b.seen[key] = true
	}
	s := h.slots[key]
	record := holds{acts: b.acts[key]}
	var before recipes.Object
	switch {
	case s == nil && o.Gone():
		return
	case s != nil && sameObject(s.card.object, o):
		return // told again, after the service was away
	case s != nil:
		record, before = s.card.holds, s.card.object
		if b.state == stateLive {
			over := finished(before, o, h.now())
			for _, d := range over {
				record = record.add(d)
			}
			h.counters.ended(b.name, before, over)
		}
	}
	if o.Kind == recipes.KindLimiter && b.known { // what there was at first is not news
		h.counters.decided(b.name, before, o)
	}
	if b.state == stateLive {
		record.flow = record.flow.add(o, h.now())
	}
	h.put(b, o, record, false)
}

// synced notes that the watch is up to date.
func (h *hub) synced(b *backend) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.busy = true
	for _, s := range h.of(b) {
		o := s.card.object
		unseen := b.seen != nil && !b.seen[s.card.key]
		switch {
		case unseen && !o.Gone():
			h.put(b, recipes.Object{Kind: o.Kind, Name: o.Name}, s.card.holds, false)
		case s.card.stale:
			h.put(b, o, s.card.holds, false)
		}
	}
	h.busy = false
	h.relistAll()
	b.seen = nil
	if b.state != stateLive {
		b.state, b.since, b.known, b.err = stateLive, h.now(), true, ""
		h.revise()
		h.restate()
	}
}

// lose notes that the backend can't be watched, and marks its objects.
func (h *hub) lose(b *backend, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	problem := "the watch ended unexpectedly"
	if err != nil {
		problem = escape(err.Error(), 300)
	}
	if b.state == stateLost && b.err == problem {
		return
	}
	if b.state != stateLost {
		b.state, b.since = stateLost, h.now()
	}
	b.err = problem
	h.busy = true
	for _, s := range h.of(b) {
		if !s.card.stale && !s.card.object.Gone() {
			h.put(b, s.card.object, s.card.holds, true)
		}
	}
	h.busy = false
	h.relistAll()
	h.revise()
	h.restate()
}

// of returns the slots of a backend.
func (h *hub) of(b *backend) []*slot {
	var slots []*slot
	for _, s := range h.slots {
		if s.card.backend.Name == b.name {
			slots = append(slots, s)
		}
	}
	return slots
}

// put makes the card of an object anew and moves it to the end of the order.
func (h *hub) put(b *backend, o recipes.Object, record holds, stale bool) {
	h.revise()
	key := cardKey(b.name, o)
	s := h.slots[key]
	if s == nil {
		s = &slot{}
		s.place = h.order.PushBack(s)
		h.slots[key] = s
	} else {
		h.order.MoveToBack(s.place)
		key = s.card.key // one text for all cards
		if s.due != nil {
			s.due.Stop()
			s.due = nil
		}
	}
	before := s.card
	s.card = newCard(h, key, b.shared(), o, record, stale, before)
	h.recount(b, before, s.card)
	if !s.shown {
		before = nil
	}
	if s.shown = s.shown || !o.Gone(); s.shown {
		h.relist(before, s.card)
	}
	h.plan(b, s)
	switch gone := o.Gone(); {
	case gone && s.gone == nil:
		s.gone = h.gone.PushBack(s)
		h.forget()
	case !gone && s.gone != nil:
		h.gone.Remove(s.gone)
		s.gone = nil
	}
}

// plan has the hub return to an object that looks different later without having changed.
func (h *hub) plan(b *backend, s *slot) {
	made := s.card
	after := func(d time.Duration, do func()) {
		s.due = time.AfterFunc(d, func() {
			h.mu.Lock()
			defer h.mu.Unlock()
			if s.card == made && h.ctx.Err() == nil {
				do()
			}
		})
	}
	if made.object.Gone() {
		if s.shown {
			after(h.linger, func() { h.leave(s) })
		}
		return
	}
	due, ok := nextDue(made.object, h.now())
	if made.holds.flow.busy(h.now()) && !made.stale {
		due, ok = h.now().Add(time.Second), true // the chart moves
	}
	if ok {
		after(due.Sub(h.now()), func() { h.redo(b, s) })
	}
}

// leave takes off the lists what is gone.
func (h *hub) leave(s *slot) {
	s.shown = false
	h.relist(s.card, nil)
	h.revise()
	h.stir()
}

// redo makes the card of an object anew that has not changed, but looks different by
// now.
func (h *hub) redo(b *backend, s *slot) {
	made := s.card
	h.put(b, made.object, made.holds, made.stale)
	if made.object.Kind == recipes.KindLimiter { // only its chart has moved
		s.card.listed = made.listed
	}
}

// nextDue is when the next item of a queue can be handed out that can't be now, or when its pause ends; or when what a limiter
// has refused is no longer of the last minutes.
func nextDue(o recipes.Object, now time.Time) (at time.Time, ok bool) {
	if refusesLately(o, now) {
		return now.Truncate(refusedEvery).Add(refusedEvery), true
	}
	s, _ := o.State.(recipes.QueueState)
	if s.Paused(now) && !s.Pause.Until.IsZero() {
		at, ok = s.Pause.Until, true
	}
	for _, item := range s.Items {
		if item.State(now) == recipes.ItemDelayed && (!ok || item.Due.Before(at)) {
			at, ok = item.Due, true
		}
	}
	return at, ok
}

// forget drops the objects that have been gone for longest. Who has not been told
// of their last change can only be told everything.
func (h *hub) forget() {
	for h.gone.Len() > max(maxGone, len(h.slots)/8) {
		s := h.gone.Front().Value.(*slot)
		h.gone.Remove(s.gone)
		h.order.Remove(s.place)
		delete(h.slots, s.card.key)
		h.forgot = true
		if s.shown {
			s.due.Stop()
			h.leave(s)
		}
		h.floor = max(h.floor, s.card.revision)
	}
}

// revise counts a change and wakes the viewers.
func (h *hub) revise() {
	h.revision++
	close(h.changed)
	h.changed = make(chan struct{})
}

// restate renders the state of the backends at the present revision.
func (h *hub) restate() {
	h.status = newStatus(h.revision, h.views())
	h.wakePanes()
}

func (h *hub) views() []backendView {
	views := make([]backendView, 0, len(h.backends))
	for _, b := range h.backends {
		views = append(views, b.view())
	}
	return views
}

func (b *backend) view() backendView {
	return backendView{
		Name: b.name, Short: b.short, Engine: b.client.Engine(), Leases: b.leases, State: b.state, Since: b.since, Known: b.known, Error: b.err,
	}
}

// shared is the view for all cards that are made while the backend stays as it is.
func (b *backend) shared() *backendView {
	if now := b.view(); b.shown == nil || *b.shown != now {
		b.shown = new(now)
	}
	return b.shown
}

func sameObject(a, b recipes.Object) bool {
	return a.Kind == b.Kind && a.Holding == b.Holding && slices.EqualFunc(a.HoldingSince, b.HoldingSince, time.Time.Equal) &&
		slices.EqualFunc(a.Entries, b.Entries, recipes.Entry.Equal) && sameState(a.State, b.State)
}

// sameState compares the items of queues by their places in memory: each change makes
// a new one.
func sameState(a, b recipes.State) bool {
	before, ok := a.(recipes.QueueState)
	after, also := b.(recipes.QueueState)
	if ok && also {
		return slices.Equal(before.Items, after.Items) && reflect.DeepEqual(before.Pause, after.Pause)
	}
	return reflect.DeepEqual(a, b)
}
