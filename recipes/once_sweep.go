package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/internal/hexrange"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
	"github.com/lockctl/lockctl/recipes/internal/timeline"
)

const (
	// sweepPasses is the number of passes over all records per retention period, which is also how often each is read.
	sweepPasses = 4
	// announceInterval is how often a busy client checks that the Once is listed, which Client.Remove undoes.
	announceInterval = 5 * time.Second
	sweepStepTimeout = time.Minute
	// timelineLag covers the time by which a timeline's whole seconds delay an expiry.
	timelineLag = 5 * time.Second
	// timelineFlushTimeout limits how long the last checkpoint delays Client.Close.
	timelineFlushTimeout = 2 * time.Second
)

// A retentionState represents the records of a Once in listings, and stores the progress of the sweep.
type retentionState struct {
	Retention time.Duration   `json:"retention_ns"`
	MaxKeys   int             `json:"max_keys"`
	Keys      int             `json:"keys,omitempty"` // about how many records there are; 0 if unknown
	Cursor    hexrange.Prefix `json:"cursor"`         // where the next page starts
	Due       time.Time       `json:"due"`            // when to sweep that page
	Full      time.Time       `json:"full,omitzero"`  // when a new key was last refused

	Timeline timeline.Timeline `json:"timeline,omitzero"` // only on a store with a stopwatch
}

// A onceSweeper deletes expired records. All clients share one sweep, which visits the pages at an even pace. A client
// claims a page by advancing the cursor. If it then crashes, the page waits for the next pass.
//
// The stores' own expiry is not used: most have none, and Redis may evict a key early if it has a TTL.
type onceSweeper struct {
	store      *onceStore
	state      *Register[retentionState]
	period     time.Duration // of one pass
	announced  atomic.Pointer[time.Time]
	forced     throttle.Cooldown // limits the steps that are taken early because the Once is full
	recounts   throttle.Cooldown
	storedKeys atomic.Int64  // retentionState.Keys, as last seen
	wrote      atomic.Bool   // this client has written a record
	starts     atomic.Uint64 // the number of calls of start
	stopping   context.Context
	cancel     context.CancelFunc

	mu    sync.Mutex
	until time.Time     // when this client's records will have been deleted
	done  chan struct{} // closed when run returns; nil if it is not running
}

func newOnceSweeper(p *onceStore) *onceSweeper {
	s := &onceSweeper{store: p, period: p.retention / sweepPasses, state: p.state()}
	s.stopping, s.cancel = context.WithCancel(context.Background()) // the client's context would keep s from being collected
	return s
}

// read returns the stored state, and that state with this client's options. Malformed state starts a new pass.
func (s *onceSweeper) read(ctx context.Context) (Snapshot[retentionState], retentionState, error) {
	stored, err := s.state.Snapshot(ctx)
	state, now := stored.Value, time.Now().UTC()
	if errors.Is(err, ErrConflict) || !state.Cursor.Valid() {
		state, err = retentionState{}, nil
	}
	switch {
	case state.Due.IsZero(), state.Due.After(now.Add(2 * s.period)): // the writer had a longer retention or a wrong clock
		state.Due = now
	case state.Due.Before(now.Add(-s.period)): // one pass is enough to catch up
		state.Due = now.Add(-s.period)
	}
	state.Retention, state.MaxKeys = s.store.retention, s.store.maxKeys
	state.Timeline = storedTimeline(stored)
	if err == nil {
		s.storedKeys.Store(int64(state.Keys))
	}
	return stored, state, err
}

// announcementDue reports whether it is time to check the stored state.
func (s *onceSweeper) announcementDue() bool {
	last := s.announced.Load()
	return last == nil || time.Since(*last) >= announceInterval
}

// announce stores the state if it is missing. The first call also updates its options. exists means that the caller has just seen it.
func (s *onceSweeper) announce(ctx context.Context, exists bool) error {
	last := s.announced.Load()
	if last != nil && exists {
		s.announced.Store(new(time.Now()))
	}
	if !s.announcementDue() {
		return nil
	}
	stored, state, err := s.read(ctx)
	outdated := stored.Value.Retention != state.Retention || stored.Value.MaxKeys != state.MaxKeys
	if err == nil && (stored.Version == 0 || last == nil && outdated) {
		_, err = stored.Swap(ctx, state)
	}
	if err != nil && !errors.Is(err, ErrConflict) {
		return err
	}
	s.announced.Store(new(time.Now()))
	return nil
}

// storeCount stores the number of records if it has changed by a hundredth of the limit, and whether a new key is refused.
// After a conflict, a later count does so.
func (s *onceSweeper) storeCount(ctx context.Context, n int, refused bool) error {
	limit, old := s.store.maxKeys, int(s.storedKeys.Load())
	if max(n-old, old-n) < max(1, limit/100) && (n < nearLimit(limit)) == (old < nearLimit(limit)) && !refused {
		return nil
	}
	stored, state, err := s.read(ctx)
	if err != nil || stored.Version == 0 { // do not bring back a Once that was removed
		return err
	}
	state.Keys = n
	if refused {
		state.Full = time.Now().UTC()
	}
	if _, err = stored.Swap(ctx, state); err == nil {
		s.storedKeys.Store(int64(n))
	} else if !errors.Is(err, ErrConflict) {
		return err
	}
	return nil
}

// recount lowers the stored number of records when they expire, even if no new key causes a count.
func (s *onceSweeper) recount(ctx context.Context) error {
	if s.storedKeys.Load() == 0 || !s.recounts.Allow(min(s.period/2, time.Minute)) {
		return nil
	}
	n, _, err := s.store.estimate(ctx)
	if err != nil {
		return err
	}
	return s.storeCount(ctx, n, false)
}

// start keeps the sweep running until a record that is written now has been deleted.
func (s *onceSweeper) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starts.Add(1)
	s.until = time.Now().Add(s.store.retention + 3*s.period + timelineLag)
	if s.done == nil && s.stopping.Err() == nil && s.state.client.spawn(s.run) {
		s.done = make(chan struct{})
	}
}

// retire ends the sweep of a Once that has nothing stored, unless it has been used since the given number of starts. It
// returns the time for run to wait.
func (s *onceSweeper) retire(starts uint64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.starts.Load() != starts {
		return s.period
	}
	s.until = time.Time{}
	return time.Millisecond
}

// stop waits for the step in progress, so that short-lived processes do their share.
func (s *onceSweeper) stop(ctx context.Context) {
	s.mu.Lock()
	s.cancel()
	done := s.done
	s.mu.Unlock()
	if done == nil {
		return
	}
	select {
	case <-done:
		s.flushTimeline(ctx)
	case <-ctx.Done():
	}
}

// flushTimeline lets this client's last records age while no client is running.
func (s *onceSweeper) flushTimeline(ctx context.Context) {
	if s.state.client.store.stopwatch == nil || !s.wrote.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timelineFlushTimeout)
	defer cancel()
	if _, err := s.store.advanceTimeline(ctx, true); err != nil {
		s.warn(fmt.Errorf("%w; the newest results may be kept longer than their retention", err))
	}
}

// warn reports err unless any of the client's sweepers has just reported one, because an outage affects them all.
func (s *onceSweeper) warn(err error) (reported bool) {
	client := s.state.client
	if reported = oncesOf(client).sweepWarnings.Allow(time.Minute); reported {
		client.warn(client.ctx, slog.LevelWarn, "cannot delete expired idempotency results", err)
	}
	return reported
}

func (s *onceSweeper) run() {
	client := s.state.client
	defer context.AfterFunc(client.ctx, s.cancel)()
	for reported := false; ; {
		start := time.Now()
		ctx, cancel := context.WithTimeout(client.ctx, sweepStepTimeout)
		wait, err := s.step(ctx, false)
		cancel()
		if err != nil {
			wait = min(s.period, time.Minute)
			if !reported && client.ctx.Err() == nil {
				reported = s.warn(fmt.Errorf("once %q: cannot delete expired results, retrying: %w", s.state.name, err))
			}
		}
		reported = reported && err != nil
		_ = retry.Sleep(s.stopping, max(wait, time.Since(start))) // catching up takes at most half of the time
		if s.finish(err == nil && wait > 0) {
			return
		}
	}
}

// finish reports whether run should return, and marks it as returned if so.
func (s *onceSweeper) finish(caughtUp bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Err() == nil && (!caughtUp || time.Now().Before(s.until)) {
		return false
	}
	close(s.done)
	s.done = nil
	return true
}

// step sweeps the next page if it is due or force is set because the Once is full. It returns the time until the
// following step is due.
func (s *onceSweeper) step(ctx context.Context, force bool) (time.Duration, error) {
	records := s.store.onceRecords
	if records.client.store.stopwatch == nil {
		return s.claimPage(ctx, force, byStoreClock)
	}
	t, err := records.advanceTimeline(ctx, false)
	if err != nil {
		return 0, err
	}
	wait, err := s.claimPage(ctx, force, func(time.Time) recordAge { return byTimeline(t) })
	return min(wait, checkpointInterval(records.retention)), err
}

// claimPage claims and sweeps a page for step. It calls ageAt with the store's timestamp of the claim.
func (s *onceSweeper) claimPage(ctx context.Context, force bool, ageAt func(time.Time) recordAge) (wait time.Duration, err error) {
	count, starts := s.store.counter(ctx), s.starts.Load()
	stored, state, err := s.read(ctx)
	if wait = time.Until(state.Due); err != nil || wait > 0 && !force {
		return wait, err
	}
	if stored.Version == 0 { // do not bring back a Once that was removed
		if n, err := count("", 1); err != nil {
			return 0, err
		} else if n == 0 {
			return s.retire(starts), nil
		}
	}
	page, err := state.Cursor.Narrow(recordPage, count)
	if err != nil {
		return 0, err
	}
	state.Cursor = page.Next()
	if wait <= 0 {
		state.Due = state.Due.Add(time.Duration(page.Share() * float64(s.period)))
	}
	claim, err := stored.Swap(ctx, state)
	switch {
	case errors.Is(err, ErrConflict) && !force: // another client has claimed the page
		return time.Until(state.Due), nil
	case errors.Is(err, ErrConflict) && ctx.Err() == nil:
		return s.claimPage(ctx, force, ageAt)
	case err == nil:
		age := ageAt(claim.Stored)
		err = s.store.deletePage(ctx, page, func(r Snapshot[onceRecord]) bool { return s.store.expired(r, age) })
	}
	if err == nil && !force {
		err = s.recount(ctx)
	}
	return time.Until(state.Due), err
}
