package record

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/coverage"
	"github.com/lockctl/lockctl/internal/database/pooler"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// flushInterval is how often pending events are written. A shorter hold is usually written only once.
	flushInterval = time.Second
	// checkpointInterval is how often the position is saved if there are no other events, and how often the coverage is.
	checkpointInterval = 15 * time.Second
	// reconcileInterval is how often the writer checks for aliases and abandoned services.
	reconcileInterval = time.Minute
	// maxPending and maxPendingBytes limit the buffered events and their strings. At either limit, reading pauses.
	maxPending      = 10_000
	maxPendingBytes = 16 << 20
	// dbTimeout limits each database operation, such as writing a batch or loading the position.
	dbTimeout = time.Minute
	// finalFlushTimeout is how long Follow may spend writing pending events after its context is done.
	finalFlushTimeout = 5 * time.Second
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
	var backoff retry.Backoff // a name can alternate between two services
	for {
		f := &recorder{
			record: r, backend: backend, service: service, failing: failing,
			open: map[key]int{}, jobs: newJobRuns(), pending: newBatch(), full: make(chan struct{}, 1), taken: make(chan struct{}),
		}
		err := f.run(ctx, client)
		if f.nextService == nil {
			return err
		}
		service, failing = f.nextService, f.failing
		backoff.Wait(ctx)
	}
}

// A recorder records one service, until the backend's name resolves to a different service.
type recorder struct {
	record      *Record
	backend     string
	service     *string // the service ID, or nil until it is known; guarded by mu
	nextService *string // the ID of the service that has replaced it, if any

	from       recipes.Position
	loadedAt   time.Time        // when from and storedOpen were read from the database
	storedOpen map[key]struct{} // holds that were open at loadedAt and have not been reported since

	round    int         // number of snapshots that the feed has started
	open     map[key]int // reported holds that have not ended, with the round of their last report
	jobs     jobRuns     // as of the current round
	synced   bool
	lastSeen time.Time // the time of the service's latest position

	observer  coverage.Observer
	deadlocks deadlockLog

	mu      sync.Mutex
	pending *batch
	taken   chan struct{} // closed when pending is replaced
	full    chan struct{} // signals that pending is full

	// Only the writer goroutine uses the fields below.
	unsaved       *batch // a batch that has been taken but not written yet
	lastWrite     time.Time
	lastReconcile time.Time // see reconcileInterval
	lastCoverage  time.Time // when saveCoverage last wrote
	lastDeadlocks time.Time // when saveDeadlocks last tried to write
	savedCoverage map[coverage.Period]bool
	failing       bool
}

func (f *recorder) run(ctx context.Context, client Follower) error {
	if err := f.resume(ctx); err != nil {
		return err
	}
	workerCtx, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	workers.Go(func() { f.writeLoop(workerCtx) })
	workers.Go(func() { f.record.trimLoop(workerCtx) })
	err := f.consume(ctx, client)
	stop()
	workers.Wait()
	f.finalFlush(ctx)
	return err
}

// resume loads the saved position, retrying until the database responds.
func (f *recorder) resume(ctx context.Context) error {
	var backoff retry.Backoff
	for {
		f.loadedAt = time.Now()
		err := withDBTimeout(ctx, func(ctx context.Context) (err error) {
			f.from, f.storedOpen, err = f.record.loadPosition(ctx, f.backend, f.service)
			return err
		})
		if err == nil {
			if f.storedOpen != nil {
				f.service = &f.from.Service
			}
			f.lastSeen = f.from.At
			f.report(nil)
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		f.report(err)
		backoff.Wait(ctx)
	}
}

// withDBTimeout calls do with a timeout, so that an unresponsive database cannot block it forever.
func withDBTimeout(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, dbTimeout)
	defer cancel()
	return do(ctx)
}

// report calls Options.Trouble when a failure starts or ends.
func (f *recorder) report(err error) {
	if failing := err != nil; failing != f.failing {
		f.failing = failing
		if f.record.options.Trouble != nil {
			f.record.options.Trouble(pooler.Explain(err))
		}
	}
}

func (f *recorder) consume(ctx context.Context, client Follower) error {
	for event, err := range client.Follow(ctx, f.from) {
		if err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return err
		}
		if !f.checkService(&event) {
			return nil
		}
		f.apply(&event)
		f.observer.Handle(&event, time.Now())
		f.deadlocks.handle(&event, time.Now())
		if err := f.waitForRoom(ctx); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// checkService reports whether an event comes from the service being recorded. Events without a position are assumed
// to. On a mismatch, it sets f.nextService.
func (f *recorder) checkService(e *recipes.Event) bool {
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
		f.nextService = &service
	}
	return f.nextService == nil
}

// serviceID returns the ID of the service, or "" if it is not known yet.
func (f *recorder) serviceID() string {
	if f.service == nil {
		return ""
	}
	return *f.service
}

// apply adds an event to the pending batch.
func (f *recorder) apply(e *recipes.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch e.Type {
	case recipes.EventBegun:
		f.round++
		f.synced, f.jobs = false, newJobRuns()
	case recipes.EventHold:
		f.applyHold(&e.Hold)
		f.applyHolds(f.jobs.applyHold(&e.Hold))
	case recipes.EventJob:
		f.applyHolds(f.jobs.applyState(e.Job))
	case recipes.EventAct:
		f.pending.acts[actKey(&e.Act)] = e.Act
	case recipes.EventSynced:
		f.finishSnapshot()
	case recipes.EventReached:
		f.lastSeen, f.pending.position = e.Position.At, e.Position
		if f.synced && !e.Position.At.Before(f.loadedAt) {
			f.endStored(e.Position.At)
		}
	}
}

// applyHold merges a report of a hold into the pending batch.
func (f *recorder) applyHold(h *recipes.HoldRecord) {
	k := holdKey(h)
	delete(f.storedOpen, k)
	delete(f.pending.unobservedEnds, k) // a lagging server can report a hold after it was presumed ended
	if h.Ended.IsZero() {
		f.open[k] = f.round
	} else {
		delete(f.open, k)
	}
	f.pending.bytes += len(h.Name) + len(h.Part) + len(h.ID) + len(h.Reason) + len(h.Owner.Program) + len(h.Owner.Label)
	if known, ok := f.pending.holds[k]; ok {
		mergeHold(&known, h)
		f.pending.holds[k] = known
	} else {
		f.pending.holds[k] = *h
	}
}

func (f *recorder) applyHolds(holds []recipes.HoldRecord) {
	for i := range holds {
		f.applyHold(&holds[i])
	}
}

// finishSnapshot ends the holds that were open before the latest snapshot but are missing from it.
func (f *recorder) finishSnapshot() {
	f.synced = true
	now := time.Now()
	f.applyHolds(f.jobs.orphans(now))
	for k, round := range f.open {
		if round < f.round {
			f.endUnobserved(k, f.lastSeen, now)
			delete(f.open, k)
		}
	}
	if f.serviceID() == "" { // without a journal, the snapshot is the current state
		f.endStored(now)
	}
}

// endStored ends the holds that were open in the database and have not been reported since. The caller must ensure that
// the feed is complete up to at, and that at is not before f.loadedAt.
func (f *recorder) endStored(at time.Time) {
	for k := range f.storedOpen {
		f.endUnobserved(k, f.from.At, at)
	}
	f.storedOpen = nil
}

func (f *recorder) endUnobserved(k key, after, at time.Time) {
	f.pending.unobservedEnds[k] = recipes.Moment{At: at, After: after}
}

// waitForRoom blocks while the pending batch is full.
func (f *recorder) waitForRoom(ctx context.Context) error {
	for {
		f.mu.Lock()
		room, taken := f.pending.len() < maxPending && f.pending.bytes < maxPendingBytes, f.taken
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

// takeBatch removes and returns the pending batch, or returns nil if nothing needs to be written yet.
func (f *recorder) takeBatch(final bool) *batch {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.pending
	b.service = f.serviceID()
	if b.len() == 0 && (b.position == (recipes.Position{}) || !final && time.Since(f.lastWrite) < checkpointInterval) {
		return nil
	}
	f.pending = newBatch()
	close(f.taken)
	f.taken = make(chan struct{})
	return b
}

// writeLoop periodically writes the pending batch and maintains the rollups until ctx is done.
func (f *recorder) writeLoop(ctx context.Context) {
	tick := time.NewTicker(flushInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			continue
		case <-tick.C:
		case <-f.full:
		}
		var periods []coverage.Period
		if time.Since(f.lastCoverage) >= checkpointInterval {
			periods = f.observer.Report(time.Now()).Periods
		}
		if f.nextBatch(false) && f.save(ctx) != nil {
			return // ctx is done, and finalFlush writes what is left
		}
		f.saveDeadlocks(ctx, false)
		f.saveCoverage(ctx, periods)
		f.record.rollUpIfDue(ctx)
	}
}

// finalFlush writes the remaining events after the feed has ended. It gives up finalFlushTimeout after parent is done.
func (f *recorder) finalFlush(parent context.Context) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	defer cancel()
	defer context.AfterFunc(parent, func() { time.AfterFunc(finalFlushTimeout, cancel) })()
	for f.unsaved != nil || f.nextBatch(true) {
		if f.save(ctx) != nil {
			return
		}
	}
	f.saveDeadlocks(ctx, true)
	f.saveCoverage(ctx, f.observer.Report(time.Now()).Periods)
}

func (f *recorder) nextBatch(final bool) bool {
	f.unsaved = f.takeBatch(final)
	return f.unsaved != nil
}

// save writes f.unsaved, retrying until ctx is done.
func (f *recorder) save(ctx context.Context) error {
	var backoff retry.Backoff
	for attempt := 1; ; attempt++ {
		err := withDBTimeout(ctx, func(ctx context.Context) error { return f.record.write(ctx, f.backend, f.unsaved) })
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return errors.Join(ctx.Err(), err)
		}
		if attempt > 1 { // a single failure can be a conflict with another writer
			f.report(err)
		}
		backoff.Wait(ctx)
	}
	if time.Since(f.lastReconcile) > reconcileInterval {
		reconcile := func(ctx context.Context) error { return f.record.reconcile(ctx, f.backend, f.unsaved, f.loadedAt) }
		if withDBTimeout(ctx, reconcile) == nil { // on failure, the next save tries again
			f.lastReconcile = time.Now()
		}
	}
	f.record.roller.written.Add(int64(len(f.unsaved.holds)))
	f.unsaved, f.lastWrite = nil, time.Now()
	f.report(f.record.trimmer.lastError())
	return nil
}
