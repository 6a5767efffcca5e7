package record

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// flushEvery is how often what was heard is written. A hold that is over by then is written once.
	flushEvery = time.Second
	// idleEvery is how often a position alone is written.
	idleEvery = 15 * time.Second
	// settleEvery is how often it is looked for other names of a service, and for other services of the name.
	settleEvery = time.Minute
	// maxPending is how much is heard before it is written, and maxTexts how many bytes of texts; the feed waits then.
	maxPending = 10_000
	maxTexts   = 16 << 20
	// answerTime is how long the database may take for one of those, and to say where the record has come to.
	answerTime = time.Minute
	// lastWrite is how long Follow may take to write what is pending after its context has ended.
	lastWrite = 5 * time.Second
)

// Follow records the events of client, resuming from the last recorded position. The backend argument is the
// name under which the events are recorded. Follow runs until ctx is done and then returns the context's error.
//
// While the database is not writable, Follow buffers a bounded number of events and then stops reading from
// the client. It writes the buffered events when the database recovers. Several processes may follow the same
// backend.
func (r *Record) Follow(ctx context.Context, backend string, client Follower) error {
	var service *string
	var failing bool
	var backoff retry.Backoff // a name can lead to one service and another in turn
	for {
		f := &follow{
			record: r, backend: backend, service: service, failing: failing,
			open: map[key]int{}, pending: newBatch(), full: make(chan struct{}, 1), taken: make(chan struct{}),
		}
		err := f.run(ctx, client)
		if f.other == nil {
			return err
		}
		service, failing = f.other, f.failing
		backoff.Pause(ctx)
	}
}

// A follow records one service, until another is behind its name.
type follow struct {
	record  *Record
	backend string
	service *string // nil until it is known; under mu
	other   *string // the one that is there instead

	from   recipes.Position
	looked time.Time        // when the record was read
	stored map[key]struct{} // what was open in the record then and was not told yet

	round  int         // counts the times that all was told
	open   map[key]int // what was told and is not over, with the round
	synced bool
	seen   time.Time // when the service was there last

	mu      sync.Mutex
	pending *batch
	taken   chan struct{} // closed when pending is replaced
	full    chan struct{} // says that pending is

	// What follows is the writer's alone.
	unsaved *batch // what could not be written yet
	written time.Time
	settled time.Time // see settleEvery
	failing bool
}

func (f *follow) run(ctx context.Context, client Follower) error {
	if err := f.resume(ctx); err != nil {
		return err
	}
	listening, stop := context.WithCancel(ctx)
	var writing sync.WaitGroup
	writing.Go(func() { f.writeUntil(listening) })
	writing.Go(func() { f.record.trimUntil(listening) })
	err := f.listen(ctx, client)
	stop()
	writing.Wait()
	f.writeRest(ctx)
	return err
}

// resume reads where the record has come to, as soon as the database answers.
func (f *follow) resume(ctx context.Context) error {
	var backoff retry.Backoff
	for {
		f.looked = time.Now()
		err := within(ctx, func(ctx context.Context) (err error) {
			f.from, f.stored, err = f.record.progress(ctx, f.backend, f.service)
			return err
		})
		if err == nil {
			if f.stored != nil {
				f.service = &f.from.Service
			}
			f.seen = f.from.At
			f.report(nil)
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		f.report(err)
		backoff.Pause(ctx)
	}
}

// within does something that a database which has gone silent must not hold up for ever.
func within(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	return do(ctx)
}

// report tells of trouble when it begins and ends.
func (f *follow) report(err error) {
	if failing := err != nil; failing != f.failing {
		f.failing = failing
		if f.record.options.Trouble != nil {
			f.record.options.Trouble(err)
		}
	}
}

func (f *follow) listen(ctx context.Context, client Follower) error {
	for event, err := range client.Follow(ctx, f.from) {
		if err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return err
		}
		if !f.isFrom(&event) {
			return nil
		}
		f.hear(&event)
		if err := f.waitForRoom(ctx); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// isFrom reports whether an event is told by the service that is recorded, as far as it says so.
func (f *follow) isFrom(e *recipes.Event) bool {
	if e.Type != recipes.EventBegun && e.Type != recipes.EventReached {
		return true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	service := e.Position.Service
	if f.service == nil {
		f.service = &service
	}
	if *f.service != service {
		f.other = &service
	}
	return f.other == nil
}

// named is the service, as far as it is known.
func (f *follow) named() string {
	if f.service == nil {
		return ""
	}
	return *f.service
}

// hear takes an event into what is pending.
func (f *follow) hear(e *recipes.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch e.Type {
	case recipes.EventBegun:
		f.round++
		f.synced = false
	case recipes.EventHold:
		f.seeHold(&e.Hold)
	case recipes.EventJob:
		for _, h := range attempts(e.Job) {
			f.seeHold(&h)
		}
	case recipes.EventAct:
		f.pending.acts[keyOfAct(&e.Act)] = e.Act
	case recipes.EventSynced:
		f.allTold()
	case recipes.EventReached:
		f.seen, f.pending.position = e.Position.At, e.Position
		if f.synced && !e.Position.At.Before(f.looked) {
			f.endStored(e.Position.At)
		}
	}
}

// seeHold takes in what is told of a hold.
func (f *follow) seeHold(h *recipes.HoldRecord) {
	k := keyOf(h)
	delete(f.stored, k)
	delete(f.pending.over, k) // a service that is behind can tell of it late
	if h.Ended.IsZero() {
		f.open[k] = f.round
	} else {
		delete(f.open, k)
	}
	f.pending.texts += len(h.Name) + len(h.Part) + len(h.ID) + len(h.Reason) + len(h.Owner.Program) + len(h.Owner.Label)
	if known, ok := f.pending.holds[k]; ok {
		learn(&known, h)
		f.pending.holds[k] = known
	} else {
		f.pending.holds[k] = *h
	}
}

// allTold ends what was told before all was, and was not told then.
func (f *follow) allTold() {
	f.synced = true
	now := time.Now()
	for k, round := range f.open {
		if round < f.round {
			f.end(k, f.seen, now)
			delete(f.open, k)
		}
	}
	if f.named() == "" { // what was told is the present
		f.endStored(now)
	}
}

// endStored ends what was open in the record, as of a moment after that was read, and was not told since. The service has
// told of all that there was then.
func (f *follow) endStored(at time.Time) {
	for k := range f.stored {
		f.end(k, f.from.At, at)
	}
	f.stored = nil
}

func (f *follow) end(k key, after, at time.Time) {
	f.pending.over[k] = recipes.Moment{At: at, After: after}
}

// waitForRoom waits while too much is pending.
func (f *follow) waitForRoom(ctx context.Context) error {
	for {
		f.mu.Lock()
		room, taken := f.pending.len() < maxPending && f.pending.texts < maxTexts, f.taken
		f.mu.Unlock()
		if room {
			return nil
		}
		select {
		case f.full <- struct{}{}:
		default:
		}
		select {
		case <-taken:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// take returns what is pending, nil if there is nothing that must be written now.
func (f *follow) take(last bool) *batch {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.pending
	b.service = f.named()
	if b.len() == 0 && (b.position == (recipes.Position{}) || !last && time.Since(f.written) < idleEvery) {
		return nil
	}
	f.pending = newBatch()
	close(f.taken)
	f.taken = make(chan struct{})
	return b
}

// writeUntil writes what is pending from time to time until the context ends.
func (f *follow) writeUntil(ctx context.Context) {
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			continue
		case <-tick.C:
		case <-f.full:
		}
		if f.unsaved != nil || f.next(false) {
			_ = f.save(ctx) // writeRest writes what is left
		}
	}
}

// writeRest writes what is still pending when all was heard. It takes its time until the context ends.
func (f *follow) writeRest(follow context.Context) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(follow))
	defer cancel()
	defer context.AfterFunc(follow, func() { time.AfterFunc(lastWrite, cancel) })()
	for f.unsaved != nil || f.next(true) {
		if f.save(ctx) != nil {
			return
		}
	}
}

func (f *follow) next(last bool) bool {
	f.unsaved = f.take(last)
	return f.unsaved != nil
}

// save writes what was taken, again and again until the context ends.
func (f *follow) save(ctx context.Context) error {
	var backoff retry.Backoff
	for attempt := 1; ; attempt++ {
		err := within(ctx, func(ctx context.Context) error { return f.record.write(ctx, f.backend, f.unsaved) })
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return errors.Join(ctx.Err(), err)
		}
		if attempt > 1 { // the first can be another writer's
			f.report(err)
		}
		backoff.Pause(ctx)
	}
	if time.Since(f.settled) > settleEvery {
		settle := func(ctx context.Context) error { return f.record.settle(ctx, f.backend, f.unsaved, f.looked) }
		if within(ctx, settle) == nil { // or the next time
			f.settled = time.Now()
		}
	}
	f.unsaved, f.written = nil, time.Now()
	f.report(f.record.trimmer.trouble())
	return nil
}
