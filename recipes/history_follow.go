package recipes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	followAhead = 1024        // how many events may wait for their consumer
	slowAfter   = time.Second // for how long the service's watch may then wait too
	// signInterval is how often Follow says that the service is there, where nothing else tells; noticedWithin is
	// after what time it would know if that was not so.
	signInterval  = 5 * time.Second
	noticedWithin = 10 * time.Second
)

// Follow streams the history of all holds and operator actions, in order. It covers locks, elections, jobs,
// queue items, shards and the keys of a [Once].
//
// The stream starts with [EventBegun], the existing holders and waiters, and [EventSynced]. Every [EventHold]
// carries the full record, so a hold that ends while the consumer is not reading still arrives complete. If
// the consumer falls too far behind, Follow restarts with EventBegun from the last position that it reported.
//
// With the zero Position, Follow starts at the present. With a position from an earlier [EventReached], it
// resumes there if the store still has that history. Stores differ in what they report:
//
//   - etcd keeps its history until compaction. Follow replays at most the last 100,000 changes.
//   - ZooKeeper reports only what a watch sees, so short holds can be missed.
//   - Lease stores are polled every LeaseOptions.Poll.
//
// The sequence ends without an error when ctx is done or the consumer stops iterating. It ends with an error
// if retrying cannot help: [ErrDenied] or [ErrClosed]. Follow does not need a session, and costs as much as
// an unfiltered [Client.Watch].
func (c *Client) Follow(ctx context.Context, from Position) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.ctx, cancel)()

		_, positions := c.view.(driver.Journal)
		h := newHistory(from)
		h.certain, h.silent = positions && c.store != nil, !positions // a store of leases only says when it has looked
		ended := make(chan error, 1)
		if !c.start(func() { ended <- c.follow(ctx, h) }) {
			yield(Event{}, ErrClosed)
			return
		}
		signs := newSigns(h.silent)
		defer signs.Stop()
		for {
			select {
			case ev := <-h.events:
				signs.hear(ev.Type)
				if !yield(ev, nil) {
					return
				}
			case now := <-signs.C:
				if signs.live && !yield(Event{Type: EventReached, Position: Position{At: now.Add(-noticedWithin)}}, nil) {
					return
				}
			case err := <-ended:
				switch {
				case c.ctx.Err() != nil:
					yield(Event{}, ErrClosed)
				case ctx.Err() == nil || errors.Is(err, driver.ErrDenied):
					yield(Event{}, fmt.Errorf("follow history: %w", fault(err)))
				}
				return
			}
		}
	}
}

// follow has the service tell the history of everything, anew if the consumer was too slow. It returns when nothing
// more will be told.
func (c *Client) follow(ctx context.Context, h *history) error {
	everything := driver.Scope{Prefix: true}
	for {
		attempt, stop := context.WithCancel(ctx)
		h.ctx, h.telling, h.stop = ctx, attempt, stop
		var err error
		if journal, ok := c.view.(driver.Journal); ok {
			err = journal.Follow(attempt, everything, h.at.Position, h.take)
		} else {
			err = c.view.Watch(attempt, everything, h.take)
		}
		slow := attempt.Err() != nil && ctx.Err() == nil
		stop()
		if !slow {
			return err
		}
	}
}

// tell hands an event to the consumer. If it does not take that for a while, the service has to begin anew afterwards: what
// else it tells meanwhile would seem to have happened only then.
func (h *history) tell(ev Event) {
	select {
	case h.events <- ev:
		return
	default:
	}
	defer time.AfterFunc(slowAfter, h.stop).Stop()
	select {
	case h.events <- ev:
	case <-h.ctx.Done():
	}
}

// signs say when to tell that a service is there that tells of no positions.
type signs struct {
	*time.Ticker
	live bool
}

func newSigns(wanted bool) *signs {
	s := &signs{Ticker: time.NewTicker(signInterval)}
	if !wanted {
		s.Stop()
	}
	return s
}

func (s *signs) hear(what EventType) {
	switch what {
	case EventSynced:
		s.live = true
	case EventBegun, EventLost:
		s.live = false
	}
}

// A history makes holds of the entries that a service tells of. It is used by one goroutine.
type history struct {
	certain bool     // the service leaves nothing out
	silent  bool     // it does not say that it is there
	at      Position // up to where all was told; its At is up to when nothing was missed

	events  chan Event
	ctx     context.Context    // ends with the consumer
	telling context.Context    // ends when the service is to begin anew, too
	stop    context.CancelFunc // ends that

	queues map[driver.Queue]*pastQueue
	before map[driver.Queue]*pastQueue // until everything was told again
	acts   uint64                      // so many were told
	few    []Entry                     // see holding

	catching bool      // what is told may not be the present yet
	late     bool      // what is told now happened before the service was watched
	away     bool      // the service can't be reached
	listed   time.Time // as of when everything is told now; zero if that was done
}

func newHistory(from Position) *history {
	return &history{events: make(chan Event, followAhead), at: from, queues: map[driver.Queue]*pastQueue{}}
}

func (h *history) take(ev driver.Event) {
	if h.telling.Err() != nil {
		return // it will be told again
	}
	switch ev.Type {
	case driver.Reset:
		h.before, h.queues, h.acts = h.queues, map[driver.Queue]*pastQueue{}, 0
		h.listed = time.Now()
		if h.certain && ev.Position.Revision == h.at.Revision && !h.at.At.IsZero() {
			h.listed = h.at.At
		}
		h.tell(Event{Type: EventBegun, Position: Position{ev.Position, h.listed}})
	case driver.Synced:
		h.listedAll()
	case driver.Put, driver.Delete:
		h.late = ev.Late
		h.change(ev)
	case driver.Reached:
		h.late = ev.Late
		h.reached(ev)
	case driver.Lost:
		if h.silent && !h.away && h.listed.IsZero() {
			h.at.At = laterOf(h.at.At, time.Now().Add(-noticedWithin))
		}
		h.away = true
		h.tell(Event{Type: EventLost, Err: fault(ev.Err)})
	}
}

// listedAll tells of all holds that there are, or were at an earlier position.
func (h *history) listedAll() {
	for at, q := range h.queues {
		h.grant(at, q, "")
		for i := range q.entries {
			h.tellHold(at, &q.entries[i])
		}
	}
	h.before, h.away, h.catching = nil, false, true
	if h.silent {
		h.reached(driver.Event{})
	}
	h.listed = time.Time{}
}

// reached tells up to where everything was told.
func (h *history) reached(ev driver.Event) {
	h.at.Position = ev.Position
	if !h.late {
		h.at.At = time.Now()
		if h.catching {
			h.catching = false
			h.tell(Event{Type: EventSynced})
		}
	}
	h.tell(Event{Type: EventReached, Position: h.at})
}

// now is when something has happened that is told just now, and surely after earliest.
func (h *history) now(earliest time.Time) Moment {
	listing := !h.listed.IsZero()
	if !listing && !h.late {
		return Moment{At: time.Now()}
	}
	m := Moment{At: time.Now(), After: time.Unix(0, 0)}
	if listing {
		m.At = h.listed
	}
	if h.at.At.Before(m.At) {
		m.After = laterOf(m.After, h.at.At)
	}
	if !earliest.Before(m.At) { // its owner's clock is ahead
		earliest = m.At.Add(-time.Microsecond)
	}
	m.After = laterOf(m.After, earliest)
	return m
}

// change takes in an entry, or its end.
func (h *history) change(ev driver.Event) {
	at := ev.Entry.Queue
	switch {
	case at.Space == driver.SpaceInbox && ev.Type == driver.Put:
		h.notice(ev.Entry)
	case at.Space == driver.SpaceAct && ev.Type == driver.Put:
		h.acted(ev.Entry)
	case at.Space == driver.SpaceJob && ev.Type == driver.Put:
		h.tell(Event{Type: EventJob, Job: Object{Kind: KindJob, Name: at.Name, State: readJobState(ev.Entry)}})
	case at.Space == driver.SpaceItem && h.listed.IsZero():
		h.settle(ev)
	case isPause(at):
	case at.Space == driver.SpaceLock, at.Space == driver.SpaceClaim, at.Space == driver.SpaceShard, at.Space == driver.SpaceOnce:
		if ev.Type == driver.Put {
			h.put(ev.Entry)
		} else {
			h.end(ev)
		}
	}
}

func (h *history) put(e driver.Entry) {
	if _, _, ok := partOf(e.Queue); !ok {
		return
	}
	q := h.queues[e.Queue]
	if q == nil {
		q = &pastQueue{}
		h.queues[e.Queue] = q
	}
	hold := newPastHold(e)
	if known := q.hold(e.ID); known != nil {
		hold.granted, hold.fate = known.granted, known.fate
	} else if known := h.before[e.Queue].hold(e.ID); known != nil && known.token == hold.token {
		hold.granted, hold.fate = known.granted, known.fate
	}
	q.put(hold)
	if h.listed.IsZero() {
		h.grant(e.Queue, q, e.ID)
		h.tellHold(e.Queue, q.hold(e.ID))
	}
}

func (h *history) tellHold(at driver.Queue, hold *pastHold) {
	h.tell(Event{Type: EventHold, Hold: hold.record(at)})
}

// grant notes who holds now, and tells of those who did not before, but for the one that is told in any case.
func (h *history) grant(at driver.Queue, q *pastQueue, but string) {
	for i := range h.holding(q) {
		hold := &q.entries[i]
		if !hold.granted.IsZero() {
			continue
		}
		hold.granted = h.now(hold.since)
		if h.listed.IsZero() && hold.id != but {
			h.tellHold(at, hold)
		}
	}
}

// end takes in that an entry is gone.
func (h *history) end(ev driver.Event) {
	at := ev.Entry.Queue
	q := h.queues[at]
	known := q.hold(ev.Entry.ID)
	if known == nil {
		return
	}
	hold := *known // removing it moves others there
	q.remove(hold.id)
	earliest := hold.granted.After
	if hold.granted.Exact() {
		earliest = hold.granted.At
	}
	over := hold.record(at)
	over.Ended = h.now(laterOf(earliest, hold.since))
	switch {
	case over.End == EndBroken:
	case ev.SessionOver:
		over.End = EndSession
	case h.certain:
		over.End = cmp.Or(over.End, EndReleased)
	default:
		over.End = cmp.Or(over.End, EndUnknown)
	}
	h.tell(Event{Type: EventHold, Hold: over})
	if len(q.entries) == 0 {
		delete(h.queues, at)
		return
	}
	h.grant(at, q, "")
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// settle takes in what became of an item. The first write after a claim hands it out, the next is what its worker says.
// A watch can leave out writes, and tell of them later than of the claim.
func (h *history) settle(ev driver.Event) {
	q := h.queues[driver.Queue{Space: driver.SpaceClaim, Name: ev.Entry.Queue.Name}]
	if q == nil || len(q.entries) == 0 {
		return
	}
	is := q.entries[0].known()
	if ev.Type == driver.Put {
		is.writes++
	}
	switch {
	case ev.Type == driver.Put && readRecord(ev.Entry).Dead != "":
		is.end = EndDead
	case !h.certain:
	case ev.Type == driver.Delete:
		is.end = EndDone
	case is.writes > 1:
		is.end = EndReturned
	}
}

// notice takes in what is told to the owner of an entry.
func (h *history) notice(e driver.Entry) {
	var n notice
	if json.Unmarshal(e.Value, &n) != nil || n.Entry == "" {
		return
	}
	if hold := h.queues[driver.Queue{Space: driver.SpaceLock, Name: n.Lock}].hold(n.Entry); hold != nil && n.Kind == noticeBreak {
		is := hold.known()
		is.end, is.by, is.reason = EndBroken, n.Owner, n.Why
	}
	h.tell(Event{Type: EventAct, Act: n.act()})
}

// act is the notice as that what a person has done.
func (n notice) act() Act {
	return Act{Do: Action(n.Kind), Kind: KindLock, Name: n.Lock, Part: n.Entry, Reason: n.Why, By: n.Owner, At: n.At}
}

// acted takes in what the service has of acts, and tells of those that are new.
func (h *history) acted(e driver.Entry) {
	log, _, err := readStored[actLog](e)
	if err != nil {
		return
	}
	fresh := len(log.Acts)
	if h.acts > 0 && log.Total >= h.acts {
		fresh = int(min(log.Total-h.acts, uint64(fresh)))
	}
	h.acts = log.Total
	for _, act := range log.Acts[len(log.Acts)-fresh:] {
		h.tell(Event{Type: EventAct, Act: act})
	}
}
