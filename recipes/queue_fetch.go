package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// mirrorPeriod is how long workers mirror a queue before they ask an unsupported server again.
const mirrorPeriod = time.Minute

// An itemFetcher serves the Take calls of one Queue on a store whose server chooses the items. It keeps one request in
// flight, which claims an item for each waiting call, and no more. Its goroutine runs only while calls are waiting.
type itemFetcher struct {
	client   *Client
	name     string
	template metaTemplate
	dispatch *lockable

	wake        chan struct{} // makes an idle fetcher check the queue
	dispatching atomic.Bool   // the fetcher holds the dispatch lock
	warning     string        // the last Outlook.Warning; used only by run

	mu          sync.Mutex
	takers      []*taker           // in order of arrival
	busy        *session           // the session whose last request found a backlog, or nil; written only by run
	running     bool               // run has been started and has not finished
	cancel      context.CancelFunc // ends the current round of run; nil before the first
	mirrorUntil time.Time
}

// A taker is one wait of a call of Take or TakeRemaining.
type taker struct {
	draining bool         // the call is TakeRemaining
	added    bool         // the wait has started; used only by the call
	result   chan fetched // receives one value when the fetcher removes the taker from its list
	ack      *sharedAck   // nil unless it has yet to be sent; guarded by itemFetcher.mu
}

func newTaker(draining bool) *taker { return &taker{draining: draining, result: make(chan fetched, 1)} }

// fetched is an item with its claim, which the receiver must grant or give back, or an error.
type fetched struct {
	dispatch.Taken
	claim *queueEntry
	err   error
}

// fetch takes an item that the server chooses. It returns dispatch.ErrUnsupported if the caller must mirror the queue.
func (q *Queue[T]) fetch(ctx context.Context, t *taker) (*Item[T], error) {
	for ; ctx.Err() == nil || t.added; t = newTaker(t.draining) {
		got := q.fetcher.await(ctx, t)
		if got.err != nil {
			return nil, got.err
		}
		if item, err := q.accept(ctx, got); item != nil || err != nil {
			return item, err
		}
	}
	return nil, ctx.Err()
}

// await blocks until the fetcher has a result for the caller, or ctx is done.
func (f *itemFetcher) await(ctx context.Context, t *taker) fetched {
	if err := f.add(t); err != nil {
		return fetched{err: err}
	}
	select {
	case got := <-t.result:
		return got
	case <-ctx.Done():
		f.fail(ctx.Err(), t)
		return <-t.result // an item may have arrived first
	}
}

func (f *itemFetcher) add(t *taker) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !t.added {
		if err := f.addLocked(t); err != nil {
			return err
		}
	}
	if t.draining || !f.dispatching.Load() {
		f.wakeUp()
	}
	return nil
}

func (f *itemFetcher) addLocked(t *taker) error {
	switch {
	case f.client.store.inspector == nil || time.Now().Before(f.mirrorUntil):
		return dispatch.ErrUnsupported
	case !f.running && !f.client.spawn(f.run):
		return ErrClosed
	}
	t.added, f.running, f.takers = true, true, append(f.takers, t)
	return nil
}

// setBusy records which session has found a backlog. If it is nil, the next take may be far off.
func (f *itemFetcher) setBusy(s *session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.busy = s
	for _, t := range f.takers {
		t.declineAck()
	}
}

func (f *itemFetcher) wakeUp() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// waiting returns a copy of the list of takers.
func (f *itemFetcher) waiting() []*taker {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.takers)
}

// fail ends the wait of those takers that are still waiting.
func (f *itemFetcher) fail(err error, takers ...*taker) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range takers {
		if i := slices.Index(f.takers, t); i >= 0 {
			f.finishLocked(i, fetched{err: err})
		}
	}
}

// deliver gives items to the first takers, and returns the items that are left.
func (f *itemFetcher) deliver(items []fetched) []fetched {
	f.mu.Lock()
	defer f.mu.Unlock()
	for ; len(items) > 0 && len(f.takers) > 0; items = items[1:] {
		f.finishLocked(0, items[0])
	}
	return items
}

func (f *itemFetcher) finishLocked(i int, result fetched) {
	f.takers[i].result <- result
	f.takers[i].declineAck()
	f.takers = slices.Delete(f.takers, i, i+1)
	if len(f.takers) == 0 && f.cancel != nil {
		f.cancel()
	}
}

// run serves takers until none are left.
func (f *itemFetcher) run() {
	for {
		runtime.Gosched() // workers that were acknowledged together return together
		f.mu.Lock()
		f.running = len(f.takers) > 0
		if !f.running {
			f.mu.Unlock()
			return
		}
		ctx, cancel := context.WithCancel(f.client.ctx)
		f.cancel = cancel
		f.mu.Unlock()

		switch err := f.serve(ctx); {
		case f.client.ctx.Err() != nil:
			f.fail(ErrClosed, f.waiting()...)
		case errors.Is(err, dispatch.ErrUnsupported):
			f.fallBack(err)
		case err != nil && ctx.Err() == nil:
			f.fail(err, f.waiting()...)
		}
		cancel()
	}
}

// fallBack makes the takers mirror the queue for a while.
func (f *itemFetcher) fallBack(cause error) {
	f.mu.Lock()
	first := f.mirrorUntil.IsZero()
	f.mirrorUntil = time.Now().Add(mirrorPeriod)
	f.mu.Unlock()
	if first {
		f.client.warn(f.client.ctx, slog.LevelWarn, "workers read the whole queue",
			fmt.Errorf("each worker reads all of queue %q: %w", f.name, cause))
	}
	f.fail(cause, f.waiting()...)
}

// serve returns once a request has found as many items as it asked for. ctx is canceled when no taker is left.
func (f *itemFetcher) serve(ctx context.Context) error {
	s, err := f.client.session(ctx)
	defer s.done()
	switch {
	case err != nil:
		return err
	case s.queues.dispatcher == nil:
		return dispatch.ErrUnsupported
	case f.busy == s:
		if _, full, err := f.take(s); full || err != nil {
			return err
		}
	}
	f.setBusy(nil)
	return f.awaitItems(ctx, s)
}

// take claims an item for each taker, and reports how many it got, and whether there were enough. Takers that give up
// don't interrupt the request, whose claims would then be unknown.
func (f *itemFetcher) take(s *session) (n int, full bool, err error) {
	if err := s.checkRoom(f.dispatch); err != nil {
		return 0, false, err
	}
	if !f.client.beginSettlement(false) { // an unwanted item must be given back before the session ends
		return 0, false, ErrClosed
	}
	defer f.client.endSettlement()
	limit, acks := f.nextRequest()
	if limit == 0 {
		return 0, true, nil
	}
	now := time.Now()
	patience := min(s.currentDeadline().Sub(now), f.client.opts.CloseTimeout) // the reply is useless after a loss or a shutdown
	taken, acked, err := s.queues.dispatcher.TakeItems(s.ctx, dispatch.Take{
		Queue: f.name, Limit: limit, Claim: f.template.encode(now), Acks: acks.request(), Deadline: now.Add(patience / 2),
	})
	defer acks.report(acked) // after the items, so that a worker that then stops finds its item and releases it
	if err != nil {
		return 0, false, f.mapError(s, err)
	}
	items := make([]fetched, len(taken))
	for i, t := range taken {
		items[i] = fetched{Taken: t, claim: &queueEntry{lock: f.client.claimLock(t.Claim.Queue.Name), session: s, stored: t.Claim}}
		if err := s.adopt(items[i].claim); err != nil {
			return 0, false, err // the claims end with the session
		}
	}
	for _, unwanted := range f.deliver(items) {
		f.client.spawnSettlement(unwanted.giveBack)
	}
	return len(taken), len(taken) == limit, nil
}

// mapError converts the error of a request in s.
func (f *itemFetcher) mapError(s *session, err error) error {
	if errors.Is(err, driver.ErrSessionOver) {
		s.terminate(&LostError{Reason: LostSession, Err: err})
	}
	switch {
	case s.ended():
		return s.lossError(f.name)
	case errors.Is(err, dispatch.ErrUnsupported):
		return err
	}
	return mapError(err)
}

// record returns the item's record as it was before the claim.
func (got fetched) record() itemRecord {
	rec := readRecord(got.Item)
	if got.Counted() {
		rec.Attempts = 0
	}
	return rec
}

// giveBack undoes a claim for which no taker is left.
func (got fetched) giveBack() {
	if s := got.claim.session; got.Counted() {
		_ = s.client.swapItemWithRetry(s.ctx, got.Item, new(got.record()), false) // on error, the attempt stays counted
	}
	got.claim.leave()
}

// accept applies the queue's rules to an item that the server has chosen. It returns nil if the item must not be delivered.
func (q *Queue[T]) accept(ctx context.Context, got fetched) (_ *Item[T], err error) {
	if got.Item.ID == "" {
		got.claim.leave()
		return nil, nil
	}
	item := &Item[T]{queue: q, id: itemID(got.Item.Queue.Name), entry: got.Item, rec: got.record()}
	item.hold, err = got.claim.grant(ctx)
	if err != nil {
		return nil, err
	}
	// If the server could not read that the item is dead or delayed, the item is rewritten so that it can.
	misread := item.rec.Dead != "" || item.rec.Due.After(time.Now()) && dispatch.ReadHeader(got.Item.Value, 0).Due.IsZero()
	deliver := !misread && item.startAttempt()
	if deliver && got.Counted() {
		return item, nil
	}
	return item.storeAttempt(ctx, deliver)
}
