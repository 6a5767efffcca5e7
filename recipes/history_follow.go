package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	followBuffer        = 1024        // the number of events buffered for the consumer
	slowConsumerTimeout = time.Second // how long a full buffer may block the store's watch
	maxRecentHolds      = 256         // covers the holds that end while a break is being audited
	// heartbeatInterval is how often Follow reports EventReached for a store that has no positions.
	heartbeatInterval = 5 * time.Second
	// outageDetectionTime is how long a watch may take to notice that the backend is unreachable.
	outageDetectionTime = 10 * time.Second
)

// Follow streams the history of all holds, deadlocks and operator actions, in order. It covers locks, elections,
// jobs, queue items, shards and the keys of a [Once].
//
// The stream starts with [EventBegun], the existing holders, waiters and audit entries, and [EventSynced]. Every [EventHold]
// carries the full record, so a hold that ends while the consumer is not reading still arrives complete. If
// the consumer falls too far behind, Follow restarts with EventBegun from the last position that it reported.
//
// With the zero Position, Follow starts at the present. With a position from an earlier [EventReached], it
// resumes there if the store still has that history. Stores differ in what they report:
//
//   - etcd keeps its history until compaction. Follow replays about 100,000 changes or 64 MiB at most, and less
//     if other programs' changes make that slow. The position of EventBegun shows where it starts.
//   - ZooKeeper reports only what a watch sees, so short holds can be missed, and a hold that was reported
//     as ended can be reported again as broken or as a dead letter. A dead letter is reported even if its claim
//     was missed.
//   - SQL databases and Redis report every hold while Follow runs, but cannot resume.
//   - Lease stores, and the holds of a [LeaseClient], are polled every LeaseOptions.Poll.
//
// The sequence ends without an error when ctx is done or the consumer stops iterating. It ends with an error
// if retrying cannot help: [ErrDenied] or [ErrClosed]. Follow does not need a session, and costs as much as
// an unfiltered [Client.Watch] that summarizes large queues.
func (c *Client) Follow(ctx context.Context, from Position) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.ctx, cancel)()

		isJournal := c.journal != nil
		h := newHistoryBuilder(from)
		// A leaseStore implements driver.Journal only to report its polls, and can miss changes.
		h.complete, h.watchOnly = isJournal && c.store != nil, !isJournal
		ended := make(chan error, 1)
		if !c.spawn(func() { ended <- h.follow(ctx, c) }) {
			yield(Event{}, ErrClosed)
			return
		}
		beat := newHeartbeat(h.watchOnly)
		defer beat.Stop()
		for {
			select {
			case ev := <-h.events:
				beat.observe(ev.Type)
				if !yield(ev, nil) {
					return
				}
			case now := <-beat.C:
				if beat.live && !yield(Event{Type: EventReached, Position: Position{At: now.Add(-outageDetectionTime)}}, nil) {
					return
				}
			case err := <-ended:
				switch {
				case c.ctx.Err() != nil:
					yield(Event{}, ErrClosed)
				case ctx.Err() == nil || errors.Is(err, driver.ErrDenied):
					yield(Event{}, fmt.Errorf("follow history: %w", mapError(err)))
				}
				return
			}
		}
	}
}

// follow feeds all of the store's events to h, and restarts the stream whenever the consumer is too slow. It
// returns when the stream ends for any other reason. It is not a method of Client for the reason given at registerRef.
func (h *historyBuilder) follow(ctx context.Context, c *Client) error {
	everything := Filter{}.scope(space{})
	everything.Needs += "," + driver.SpaceAct
	h.withArchive = c.withArchive
	for {
		attempt, stop := context.WithCancel(ctx)
		h.ctx, h.streamCtx, h.restart = ctx, attempt, stop
		var err error
		if c.journal != nil {
			err = c.journal.Follow(attempt, everything, h.position.Position, h.handleEvent)
		} else {
			err = c.reader.Watch(attempt, everything, h.handleEvent)
		}
		slow := attempt.Err() != nil && ctx.Err() == nil
		stop()
		if !slow || h.failed != nil {
			return cmp.Or(h.failed, err)
		}
	}
}

// restartAfter abandons the stream after a read has failed, because the stream would have a gap.
func (h *historyBuilder) restartAfter(err error) {
	if errors.Is(err, ErrDenied) {
		h.failed = err
	} else if h.streamCtx.Err() == nil {
		h.handleEvent(driver.Event{Type: driver.Lost, Err: err})
		_ = retry.Sleep(h.streamCtx, retry.DefaultMax) // the stream ends in either case
	}
	h.restart()
}

// emit sends an event to the consumer. If that blocks for too long, it makes the stream restart, because the
// store's pending events would otherwise get timestamps that are too late.
func (h *historyBuilder) emit(ev Event) {
	select {
	case h.events <- ev:
		return
	default:
	}
	defer time.AfterFunc(slowConsumerTimeout, h.restart).Stop()
	select {
	case h.events <- ev:
	case <-h.ctx.Done():
	}
}

// A heartbeat schedules EventReached events for a store that has no positions.
type heartbeat struct {
	*time.Ticker
	live bool // the stream is synced and the backend is reachable
}

func newHeartbeat(enabled bool) *heartbeat {
	h := &heartbeat{Ticker: time.NewTicker(heartbeatInterval)}
	if !enabled {
		h.Stop()
	}
	return h
}

func (h *heartbeat) observe(typ EventType) {
	switch typ {
	case EventSynced:
		h.live = true
	case EventBegun, EventLost:
		h.live = false
	}
}

// A historyBuilder derives hold records from the store's entry events. It is not safe for concurrent use.
type historyBuilder struct {
	complete  bool     // the store reports every change
	watchOnly bool     // the store reports no positions, so a heartbeat is needed
	position  Position // all events up to here were emitted, and none before its At were missed

	events    chan Event
	ctx       context.Context    // canceled when the consumer stops
	streamCtx context.Context    // also canceled when the stream must restart
	restart   context.CancelFunc // cancels streamCtx
	failed    error              // why the stream must not restart

	withArchive func(ctx context.Context, head actLog, known uint64) ([]actLog, error)

	queues      map[driver.Queue]*trackedQueue
	previous    map[driver.Queue]*trackedQueue // the queues from before the last Reset, until Synced
	actsEmitted uint64                         // actLog.Total as of the last emitted audit entry
	recent      []HoldRecord                   // the holds that ended last, if watchOnly; see applyBreak
	deadClaims  []claimRef                     // the claims that dead letters named last; see applyDeadLetter
	waits       trackedWaits
	deadlocks   map[string]DeadlockRecord // those that have not ended, by ID
	scratch     []Entry                   // reused by countAdmitted

	catchingUp  bool   // the stream may not have reached the present yet
	replaying   bool   // the current event happened before the watch started
	changed     Moment // the time of the current change, as far as the driver reports it
	unreachable bool
	snapshotAt  time.Time // the time of the snapshot being received; zero outside a snapshot
}

func newHistoryBuilder(from Position) *historyBuilder {
	return &historyBuilder{events: make(chan Event, followBuffer), position: from, queues: map[driver.Queue]*trackedQueue{}, waits: newTrackedWaits()}
}

func (h *historyBuilder) handleEvent(ev driver.Event) {
	if h.streamCtx.Err() != nil {
		return // the restarted stream repeats the event
	}
	switch ev.Type {
	case driver.Reset:
		if h.previous == nil { // otherwise, h.queues is from a snapshot that was interrupted
			h.previous = h.queues
		}
		h.queues, h.waits, h.actsEmitted = map[driver.Queue]*trackedQueue{}, newTrackedWaits(), 0
		h.snapshotAt = time.Now()
		if h.complete && ev.Position.Revision != 0 && ev.Position.Revision == h.position.Revision && !h.position.At.IsZero() {
			h.snapshotAt = h.position.At
		}
		h.emit(Event{Type: EventBegun, Position: Position{ev.Position, h.snapshotAt}})
	case driver.Synced:
		h.finishSnapshot()
	case driver.Put, driver.Delete:
		h.replaying, h.changed = ev.Late, Moment{At: ev.At, After: ev.After}
		h.applyChange(ev)
	case driver.Reached:
		h.replaying = ev.Late
		h.advance(ev)
	case driver.Lost:
		if h.watchOnly && !h.unreachable && h.snapshotAt.IsZero() {
			h.position.At = laterOf(h.position.At, time.Now().Add(-outageDetectionTime))
		}
		h.unreachable = true
		h.emit(Event{Type: EventLost, Err: mapError(ev.Err)})
	}
}

// finishSnapshot emits all holds in the snapshot, which describes the present or an earlier position.
func (h *historyBuilder) finishSnapshot() {
	for key, q := range h.queues {
		h.markGranted(key, q, "")
		for i := range q.Entries() {
			h.emitHold(key, &q.Entries()[i])
		}
	}
	h.updateDeadlocks(true)
	h.previous, h.unreachable, h.catchingUp = nil, false, true
	if h.watchOnly {
		h.advance(driver.Event{})
	}
	h.snapshotAt = time.Time{}
}

// advance records a new position and emits EventReached.
func (h *historyBuilder) advance(ev driver.Event) {
	h.position.Position = ev.Position
	if !h.replaying {
		h.position.At = time.Now()
		if h.catchingUp {
			h.catchingUp = false
			h.emit(Event{Type: EventSynced})
		}
	}
	h.emit(Event{Type: EventReached, Position: h.position})
}

// moment returns the time of the current event, which is known to have happened after earliest.
func (h *historyBuilder) moment(earliest time.Time) Moment {
	listing := !h.snapshotAt.IsZero()
	if !listing && !h.replaying {
		m := Moment{At: laterOf(earliest, h.changed.At), After: h.changed.After}
		if now := time.Now(); h.changed.At.IsZero() || m.At.After(now) {
			m.At = now
		}
		if !m.After.IsZero() {
			m.After = laterOf(m.After, earliest)
			if !m.After.Before(m.At) {
				m.After = m.At.Add(-time.Microsecond)
			}
		}
		return m
	}
	m := Moment{At: time.Now(), After: time.Unix(0, 0)}
	if listing {
		m.At = h.snapshotAt
	}
	if h.position.At.Before(m.At) {
		m.After = laterOf(m.After, h.position.At)
	}
	if !earliest.Before(m.At) { // the owner's clock is ahead
		earliest = m.At.Add(-time.Microsecond)
	}
	m.After = laterOf(m.After, earliest)
	return m
}

// applyChange handles a Put or Delete event.
func (h *historyBuilder) applyChange(ev driver.Event) {
	key := ev.Entry.Queue
	switch {
	case key.Space == driver.SpaceInbox && ev.Type == driver.Put:
		h.applyNotice(ev.Entry)
	case key == auditHead && ev.Type == driver.Put:
		h.applyAuditLog(ev.Entry)
	case key.Space == driver.SpaceJob && ev.Type == driver.Put:
		h.emit(Event{Type: EventJob, Job: Object{Kind: KindJob, Name: key.Name, State: readJobState(ev.Entry)}})
	case key.Space == driver.SpaceItem:
		h.applyItemWrite(ev)
	case key.Space == driver.SpaceWait:
		h.waits.applyWait(ev)
		h.checkDeadlocks(key.Name, ev.Type == driver.Delete)
	case key.Space == driver.SpaceLimit:
		h.waits.applyLimit(ev)
		h.checkDeadlocks(key.Name, false)
	case isPause(key):
	case key.Space == driver.SpaceLock, key.Space == driver.SpaceClaim, key.Space == driver.SpaceShard, key.Space == driver.SpaceOnce:
		if ev.Type == driver.Put {
			h.put(ev.Entry)
		} else {
			h.remove(ev)
		}
		if key.Space == driver.SpaceLock {
			h.checkDeadlocks(key.Name, false)
		}
	}
}

func (h *historyBuilder) put(e driver.Entry) {
	hold := newTrackedHold(e)
	if _, _, ok := locateObject(e.Queue); !ok || h.isDeadClaim(e.Queue, &hold) {
		return
	}
	q := h.queues[e.Queue]
	if q == nil {
		q = &trackedQueue{}
		h.queues[e.Queue] = q
	}
	if known := q.hold(e.ID); known != nil {
		if known.token != hold.token && known.granted.IsZero() { // a record is identified by its token, so end the old one
			record := known.record(e.Queue)
			record.Ended, record.End = h.moment(known.since), EndUnknown
			h.emit(Event{Type: EventHold, Hold: record})
		}
		if !known.granted.IsZero() {
			hold.token = known.token // the holder keeps using it
		}
		hold.seen, hold.granted, hold.outcome = known.seen, known.granted, known.outcome
	} else if known := h.previous[e.Queue].hold(e.ID); known != nil && known.token == hold.token {
		hold.seen, hold.granted, hold.outcome = known.seen, known.granted, known.outcome
	}
	q.Put(hold)
	if h.snapshotAt.IsZero() {
		h.markGranted(e.Queue, q, e.ID)
		h.emitHold(e.Queue, q.hold(e.ID))
	}
}

func (h *historyBuilder) emitHold(key driver.Queue, hold *trackedHold) {
	h.emit(Event{Type: EventHold, Hold: hold.record(key)})
}

// markGranted sets the grant time of each new holder in q and emits its record. It does not emit the entry with the
// ID except, because the caller does.
func (h *historyBuilder) markGranted(key driver.Queue, q *trackedQueue, except string) {
	for i := range h.countAdmitted(q) {
		hold := &q.Entries()[i]
		if !hold.granted.IsZero() || hold.isPending() {
			continue
		}
		hold.granted = h.moment(hold.since)
		if h.snapshotAt.IsZero() && hold.id != except {
			h.emitHold(key, hold)
		}
	}
}

// remove ends the hold whose entry was deleted.
func (h *historyBuilder) remove(ev driver.Event) {
	key := ev.Entry.Queue
	q := h.queues[key]
	missed := ev.SessionOver && !h.snapshotAt.IsZero() // the hold was lost while the stream was interrupted
	if missed {
		q = h.previous[key]
	}
	known := q.hold(ev.Entry.ID)
	if known == nil {
		return
	}
	hold := *known // copy it, because q.Remove shifts the entries
	// A detached waiter marks its entry before it withdraws, so a watch that sees it released has skipped its grant.
	if attrs := hold.attrs.Value(); attrs.waiter && attrs.withdrawn == notWithdrawn && ev.Released && hold.outcome == nil && q.Entries()[0].id == hold.id {
		hold.granted = h.moment(hold.since)
	}
	q.Remove(hold.id)
	record := hold.record(key)
	record.Ended = h.moment(laterOf(hold.earliestGrant(), hold.since))
	switch {
	case record.End == EndBroken:
	case hold.attrs.Value().failure != "":
		record.End, record.Reason = EndFailed, hold.attrs.Value().failure
	case ev.SessionOver:
		record.End = EndSession
	case ev.Released, h.complete && !hold.attrs.Value().plain:
		record.End = cmp.Or(record.End, EndReleased)
	default:
		record.End = cmp.Or(record.End, EndUnknown)
	}
	// A history database keeps a hold's first reason, so it is set only once the expiry is final and a break is ruled out.
	if expires := hold.attrs.Value().expires; expires != 0 && (record.End == EndReleased || record.End == EndSession) {
		record.Reason = ReasonDetached + time.Unix(expires, 0).UTC().Format(time.RFC3339)
	}
	if record.End == EndSession && key.Space == driver.SpaceLock && hold.isUnconfirmed() {
		record.Reason = cmp.Or(record.Reason, ReasonUnconfirmed)
	}
	h.emit(Event{Type: EventHold, Hold: record})
	if h.watchOnly && key.Space == driver.SpaceLock {
		h.recent = append(h.recent[max(len(h.recent)+1-maxRecentHolds, 0):], record)
	}
	switch {
	case missed:
	case q.Len() == 0:
		delete(h.queues, key)
	default:
		h.markGranted(key, q, "")
	}
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
