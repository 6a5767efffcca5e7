package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/concurrency/shutdown"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// errChanged means that another process wrote the job's state, so the next step must be planned again.
var errChanged = errors.New("another process changed the job's state")

// A holder runs a job's ticks during one hold of its lock. Only the goroutine that called Run modifies it.
type holder struct {
	*runner
	runCtx    context.Context // the context passed to Run
	hold      *recipes.Hold
	known     recipes.Versioned[record] // the state as last read or written
	lastStart time.Time                 // when the last run started, for MinHold; zero if MinHold does not apply
	since     time.Time                 // when the hold started
	plannedAt time.Duration             // the monotonic time at which the last step was planned

	orders      control // as last read
	ordersStale bool    // orders must be read again before the next step
	probed      bool    // so must the state
	refused     string  // the ID of the last request that this holder has refused
}

// runTicks runs ticks until ctx is done, which includes losing the lock. It returns nil if the lock should be handed
// over.
func (h *holder) runTicks(ctx context.Context) error {
	if err := h.load(ctx); err != nil {
		return err
	}
	if err := h.loadControl(ctx); err != nil {
		return err
	}
	if err := h.recordLate(); err != nil {
		return err
	}
	if err := h.compareClock(ctx); err != nil {
		return err
	}
	h.since = h.now()
	h.emit(Event{Kind: Holding, Token: h.hold.Token(), Next: h.plan.upcoming(h.known.Value, h.now())})
	h.compareSchedule(ctx, activeSchedule{h.plan.schedule.text, h.hold.Owner()})
	if err := h.recoverManual(); err != nil {
		return err
	}
	for !h.releaseRequested() {
		if err := h.stopCause(ctx); err != nil {
			return err
		}
		if handOver, err := h.advance(ctx); handOver || err != nil {
			return err
		}
	}
	return nil
}

// advance takes the next step, which may be a wait. It reports whether the lock should be handed over.
func (h *holder) advance(ctx context.Context) (handOver bool, err error) {
	select {
	case <-h.hold.Probed():
		h.probed = true
	default:
	}
	if h.probed {
		h.probed, h.ordersStale = false, true
		if err := h.load(ctx); err != nil { // see returnUnstarted
			return false, err
		}
	}
	if h.ordersStale {
		if err := h.loadControl(ctx); err != nil {
			return false, err
		}
	}
	if err := h.compareClock(ctx); err != nil {
		return false, err
	}
	s := h.plan.step(h.known.Value, h.situation())
	if s.run != nil || s.write == nil { // the record must be settled first
		if served, err := h.serveRequest(ctx); served || err != nil {
			return false, err
		}
	}
	if s.write == nil {
		return h.wait(ctx, s.wait, h.ordersStale), nil
	}
	if s.run != nil {
		if suspended, err := h.suspended(ctx); suspended || err != nil {
			return err == nil && h.wait(ctx, time.Time{}, true), err
		}
	} else if h.orders.Pause != nil { // a pause that has ended must not excuse a skipped tick
		if err := h.loadControl(ctx); err != nil {
			return false, err
		}
	}
	return h.execute(ctx, s.run != nil)
}

// execute plans the next step again, because reading the control took time, and carries it out. It starts a run only if
// mayRun is set.
func (h *holder) execute(ctx context.Context, mayRun bool) (handOver bool, err error) {
	if err := h.compareClock(ctx); err != nil {
		return false, err
	}
	before := h.known.Value
	h.plannedAt = h.clock.Monotonic()
	s := h.plan.step(before, h.situation())
	if s.write == nil || s.run != nil && !mayRun {
		return false, nil
	}
	if s.run != nil {
		h.unstarted = &claim{*s.run, before}
	}
	if err := h.write(*s.write); err != nil {
		return false, ignoreChanged(err)
	}
	h.emit(s.events...)
	if s.run == nil {
		return false, nil
	}
	f, err := h.frozen(ctx) // an outage may have delayed the claim
	if err = cmp.Or(h.stopCause(ctx), err); err != nil || f != nil {
		return false, h.withdraw(err, before)
	}
	h.unstarted = nil
	err = h.perform(*s.run)
	switched := h.known.Value.Schedule == h.plan.schedule.text // otherwise, long runs could postpone a new schedule forever
	return err == nil && h.rotate && switched && h.hasWaiters(ctx), err
}

// stopCause returns the reason to stop running ticks, or nil. It also checks Run's context, because ctx is canceled
// asynchronously after that context.
func (h *holder) stopCause(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return context.Cause(h.runCtx)
}

// situation returns the input for planning a step now.
func (h *holder) situation() situation {
	now := h.now()
	return situation{now: now, self: h.self(), heldSince: h.since, suspendedUntil: later(h.frozenAt, h.orders.lastPaused(now))}
}

// self returns an Attempt with only the fields that identify this process and its hold.
func (h *holder) self() Attempt {
	return Attempt{Token: h.hold.Token(), Session: h.hold.SessionID(), By: h.hold.Owner()}
}

// releaseRequested reports whether a release request is pending, and emits its event.
func (h *holder) releaseRequested() bool {
	select {
	case request := <-h.hold.Asked():
		h.emit(Event{Kind: Asked, Request: request})
		return true
	default:
		return false
	}
}

// wait blocks until the given wall-clock time, or indefinitely if that is zero. With recheck, it blocks for at most
// recheckInterval. It may return early. It reports whether a release request arrived.
func (h *holder) wait(ctx context.Context, until time.Time, recheck bool) (releaseRequested bool) {
	fired, stop := h.until(until)
	defer stop()
	var due <-chan time.Time
	if recheck {
		due = time.After(recheckInterval)
	}
	select {
	case <-fired:
	case <-due:
	case <-h.hold.Probed():
		h.probed = true
	case <-ctx.Done():
	case request := <-h.hold.Asked():
		h.emit(Event{Kind: Asked, Request: request})
		return true
	}
	return false
}

// hasWaiters reports whether another process is waiting for the lock. It reports false on an error, so that this
// process keeps running ticks.
func (h *holder) hasWaiters(ctx context.Context) bool {
	lock, err := h.client.Inspect(ctx, h.name)
	return err == nil && len(lock.Waiters()) > 0
}

// load reads the state, retrying until ctx is done. It returns a LostError if a newer holder has written the state.
func (h *holder) load(ctx context.Context) error {
	var v recipes.Versioned[record]
	err := h.retrying(ctx, func() (err error) {
		v, err = h.state.Get(ctx)
		return err
	})
	if err != nil {
		return err
	}
	if v.Value.Token > h.hold.Token() {
		return &recipes.LostError{Name: h.name, Reason: recipes.LostUnknown, Err: fmt.Errorf(
			"a holder with the newer fencing token %d wrote the job's state (if this persists, the backend was restored from a backup; reset the job)",
			v.Value.Token)}
	}
	h.known = v
	return nil
}

// write replaces the known state with compare-and-swap. If another process wrote first, write reloads the state and
// returns errChanged. It retries unanswered requests while the lock is held, and uses record.Write to recognize a write
// that was applied although its reply was lost. After Run's context is done, it continues so that the outcome is known:
// for shutdownTimeout, or for the client's CloseTimeout, which is longer on a store that fails over slowly.
func (h *holder) write(next record) error {
	grace := max(shutdownTimeout, h.client.CloseTimeout())
	ctx, cancel := withGracePeriod(h.hold.Context(), h.runCtx, grace, func() error { return context.DeadlineExceeded })
	defer cancel()
	next.Token, next.Write = h.hold.Token(), h.known.Value.Write+1
	for {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		v, err := h.state.CompareAndSwap(ctx, h.known.Version, next)
		switch {
		case err == nil:
			h.known = v
			return nil
		case errors.Is(err, recipes.ErrConflict):
			if err := h.load(ctx); err != nil {
				return err
			}
			if h.known.Value.Token == next.Token && h.known.Value.Write == next.Write {
				return nil
			}
			return errChanged
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !recipes.Retryable(err):
			return fmt.Errorf("job %q: %w", h.name, err)
		}
		h.emit(errorEvent(err))
		retry.Sleep(ctx, retry.Jitter(retryDelay))
	}
}

// withdraw undoes the claim of an attempt that never started, for example because Run's context was canceled in the
// meantime. If the lock was lost instead, see returnUnstarted.
func (h *holder) withdraw(cause error, before record) error {
	if err := h.write(before); err != nil && !errors.Is(err, errChanged) {
		return oneline.Join(cause, err)
	}
	h.unstarted = nil
	return cause
}

// perform calls the work function for a claimed attempt and records the outcome, even if the function panics.
func (h *holder) perform(a Attempt) (err error) {
	h.lastStart = h.clock.Now()
	h.emit(Event{Kind: Started, Attempt: a})
	outcome, stack := errExited, ""
	ctx, cancel := h.workContext()
	stop := h.watchOverrun(a)
	var report atomic.Pointer[runReport]
	defer func() {
		stop()
		cancel()
		if r := report.Load(); r != nil {
			a.ExitCode, a.Output = r.exitCode, r.output
		}
		if stack != "" {
			a.Output = withStack(a.Output, stack)
		}
		if h.runCtx.Err() != nil && outcome != nil && stack == "" && !errors.Is(outcome, ErrMaxRun) {
			a.Interrupted++
		}
		err = h.finish(a, outcome, stack)
	}()
	ctx, ended := h.traceTick(ctx, a)
	defer func() {
		if p := recover(); p != nil {
			outcome, stack = panicError(p), stackTrace()
		}
		ended(outcome)
	}()
	run := &Run{Tick: a.Tick, Attempt: a.Attempt, Missed: a.Missed, Token: a.Token, Manual: a.Manual, hold: h.hold, report: &report}
	outcome = h.work(ctx, run)
	outcome = outcomeWithCause(ctx, outcome)
	return nil
}

// workContext returns the context for one run, which applies Options.Finish and Options.MaxRun.
func (h *holder) workContext() (context.Context, context.CancelFunc) {
	ctx, cancel := withGracePeriod(shutdown.With(h.hold.Context(), h.runCtx), h.runCtx, h.finishGrace, func() error {
		return fmt.Errorf("%w: %w", errShutdown, context.Cause(h.runCtx))
	})
	if h.maxRun == 0 {
		return ctx, cancel
	}
	limited, stop := context.WithTimeoutCause(ctx, h.maxRun, fmt.Errorf("%w (%v)", ErrMaxRun, h.maxRun))
	return limited, func() {
		stop()
		cancel()
	}
}

// outcomeWithCause combines the work function's result with the reason that its context was canceled, if any.
func outcomeWithCause(ctx context.Context, outcome error) error {
	cause := context.Cause(ctx)
	switch timedOut := errors.Is(cause, ErrMaxRun); {
	case timedOut && errors.Is(outcome, ErrMaxRun):
		return outcome
	case timedOut && (outcome == nil || outcome == ctx.Err()): //nolint:errorlint // a wrapped error has details to keep
		return cause
	case timedOut:
		return fmt.Errorf("%w: %w", cause, outcome)
	case errors.Is(cause, errShutdown) && (outcome == nil || outcome == ctx.Err()): //nolint:errorlint // as above
		return cause
	case cause != nil && errors.Is(outcome, ctx.Err()):
		return joinCause(ctx, outcome) // such as a lost lock or a signal
	}
	return outcome
}

// watchOverrun calls Options.Overrun if the next tick comes due before stop is called.
func (h *holder) watchOverrun(a Attempt) (stop func()) {
	next := h.plan.schedule.next(later(a.Tick, h.now())) // a.Started precedes the claim, which an outage can delay
	if h.overrun == nil || next.IsZero() {
		return func() {}
	}
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for h.now().Before(next) {
			fired, stop := h.until(next)
			select {
			case <-fired:
				stop()
			case <-done:
				stop()
				return
			}
		}
		h.overrun(Event{Kind: Overrun, Name: h.name, Attempt: a, Next: next})
	})
	return func() {
		close(done)
		wg.Wait()
	}
}

// finish records an attempt's outcome, if the lock is still held.
func (h *holder) finish(a Attempt, outcome error, stack string) error {
	ended := a.Started.Add(h.clock.Monotonic() - h.plannedAt) // unaffected by wall-clock changes
	next, event := h.plan.end(h.known.Value, a, outcome, ended)
	if errors.Is(outcome, errExited) {
		h.lastStart = time.Time{} // don't delay the goroutine's exit for MinHold
	}
	h.logFailure(h.runCtx, event, stack)
	held := h.hold.Context().Err() == nil
	err := h.write(next)
	switch {
	case err == nil:
		h.emit(event)
		return nil
	case held && outcome == nil:
		h.unrecorded = &event.Attempt
	}
	h.emit(Event{Kind: Unrecorded, Attempt: event.Attempt, Err: err})
	if errors.Is(err, errChanged) {
		return nil
	}
	return err
}

// recordLate records an attempt that completed during this process's previous hold, but whose outcome could not be
// written before the lock was lost. It does nothing if another process has handled the tick since.
func (h *holder) recordLate() error {
	a := h.unrecorded
	h.unrecorded = nil
	if a == nil || !a.same(h.known.Value.unfinished(a)) || h.known.Value.unfinished(a).Outcome != Running {
		return nil
	}
	switch err := h.write(h.known.Value.settle(*a)); {
	case errors.Is(err, errChanged):
		return nil
	case err != nil:
		return err
	}
	h.emit(Event{Kind: Ended, Attempt: *a})
	return nil
}

// release waits for Options.MinHold to elapse, and then releases the lock.
func (h *holder) release() error {
	holdCtx := h.hold.Context()
	for h.minHold > 0 && !h.lastStart.IsZero() && holdCtx.Err() == nil && h.clock.Now().Sub(h.lastStart) < h.minHold {
		fired, stop := h.clock.Until(h.lastStart.Add(h.minHold))
		select {
		case <-fired:
		case <-holdCtx.Done():
		}
		stop()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(h.runCtx), shutdownTimeout)
	defer cancel()
	return h.hold.Unlock(ctx)
}

// withGracePeriod returns a child of ctx that is also canceled d after outer is done, with the result of cause.
func withGracePeriod(ctx, outer context.Context, d time.Duration, cause func() error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(outer, func() {
		timer := time.AfterFunc(d, func() { cancel(cause()) })
		context.AfterFunc(ctx, func() { timer.Stop() })
	})
	return ctx, func() {
		stop()
		cancel(nil)
	}
}
