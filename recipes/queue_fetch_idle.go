package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// drainPoll is how often TakeRemaining checks whether the other workers have finished.
	drainPoll = 250 * time.Millisecond
	// The delays between requests while the server reports items that it does not hand out yet.
	minTakeRetry, maxTakeRetry = time.Millisecond, 50 * time.Millisecond
)

// An idleWait is a period in which a fetcher has more takers than the queue has items. The fetcher joins the dispatch lock,
// and watches the queue once it holds the lock. It keeps the lock until all of its takers are busy.
type idleWait struct {
	*itemFetcher
	session *session
	end     context.CancelCauseFunc

	joined    bool
	locker    sync.WaitGroup
	watch     func(context.Context, time.Duration) bool // nil until the fetcher watches the queue
	stopWatch func()
}

// awaitItems takes items as they become available, until a request finds as many as it asked for.
func (f *itemFetcher) awaitItems(ctx context.Context, s *session) error {
	ctx, end := context.WithCancelCause(ctx)
	defer context.AfterFunc(s.ctx, func() { end(s.lossError(f.name)) })()
	w := &idleWait{itemFetcher: f, session: s, end: end}
	defer w.close()
	err := w.loop(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (w *idleWait) close() {
	w.end(nil)
	w.locker.Wait()
	if w.watch != nil {
		w.stopWatch()
	}
}

func (w *idleWait) loop(ctx context.Context) error {
	for backoff := (retry.Backoff{Initial: minTakeRetry, Max: maxTakeRetry}); ctx.Err() == nil; {
		delay, err := w.check(ctx)
		if err != nil {
			return err
		}
		if delay > 0 {
			backoff.Reset()
			if full, err := w.followNotifications(ctx, delay); full || err != nil {
				return err
			}
			continue
		}
		n, full, err := w.take(w.session)
		if full && !w.joined {
			w.setBusy(w.session)
		}
		if full || err != nil {
			return err
		}
		if n == 0 {
			backoff.Wait(ctx)
		}
	}
	return nil
}

// followNotifications takes each announced item without checking the queue first. It returns when the queue needs a check,
// at the latest after a wait of timeout.
func (w *idleWait) followNotifications(ctx context.Context, timeout time.Duration) (full bool, err error) {
	for n := 1; n > 0 && !full && err == nil && w.wait(ctx, timeout); {
		n, full, err = w.take(w.session)
	}
	return full, err
}

// wait blocks until the queue may have changed, and reports whether this fetcher should take a new item.
func (w *idleWait) wait(ctx context.Context, timeout time.Duration) (added bool) {
	if ctx.Err() != nil {
		return false
	}
	if !w.joined {
		w.joined = true
		w.locker.Go(func() { w.end(w.holdDispatchLock(ctx)) })
	}
	// TakeRemaining cannot wait for the lock, which a worker that calls Take can hold forever.
	if !w.dispatching.Load() && len(w.drainers()) == 0 {
		select {
		case <-w.wake:
		case <-ctx.Done():
		}
		return false
	}
	if w.watch == nil {
		w.watch, w.stopWatch = w.session.queues.dispatcher.WatchItems(w.name, w.wake)
	}
	return w.watch(ctx, timeout) && w.dispatching.Load()
}

// holdDispatchLock acquires the dispatch lock, and holds it until it is lost or ctx is done.
func (w *idleWait) holdDispatchLock(ctx context.Context) error {
	hold, err := w.dispatch.lock(ctx, &lockMode{meta: w.template})
	if err != nil {
		return err
	}
	defer hold.unlockAsync()
	w.dispatching.Store(true)
	defer w.dispatching.Store(false)
	w.wakeUp()
	select {
	case <-hold.ctx.Done():
		return context.Cause(hold.ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *idleWait) drainers() []*taker {
	return slices.DeleteFunc(w.waiting(), func(t *taker) bool { return !t.draining })
}

// check is like checkOnce, but waits through failures for as long as a session would.
func (w *idleWait) check(ctx context.Context) (time.Duration, error) {
	for backoff, start := (retry.Backoff{}), time.Now(); ; backoff.Wait(ctx) {
		switch delay, err := w.checkOnce(ctx); {
		case err == nil:
			return delay, nil
		case isPermanent(err), errors.Is(err, dispatch.ErrUnsupported), ctx.Err() != nil, time.Since(start) > w.session.ttl():
			return 0, w.mapError(w.session, err)
		}
	}
}

// checkOnce returns 0 if an item is available, and otherwise the time after which one may be without a notification. It
// removes an expired pause, and ends the calls of TakeRemaining if there is nothing left to wait for.
func (w *idleWait) checkOnce(ctx context.Context) (delay time.Duration, err error) {
	select {
	case <-w.wake: // this check covers it
	default:
	}
	drainers := w.drainers() // a later one may have put an item that this check misses
	o, err := w.session.queues.dispatcher.PeekItems(ctx, w.name)
	if err != nil {
		return 0, err
	}
	w.reportWarning(ctx, o.Warning)
	delay = maxIdleWait
	pausedForGood := false
	switch {
	case o.Pause.ID != "":
		pause, _, _ := readStored[storedPause](o.Pause) // see readPause
		if pausedForGood = pause.For == 0; !pausedForGood {
			delay = pause.For - max(o.PauseAge, 0)
		}
		if delay <= 0 {
			return 0, w.removePause(ctx, o.Pause)
		}
	case o.Ready:
		return 0, nil
	case !o.Due.IsZero():
		delay = max(time.Until(o.Due), time.Millisecond)
	}
	if o.Claimed && o.Expiry > 0 {
		delay = min(delay, o.Expiry)
	}
	if len(drainers) == 0 {
		return delay, nil
	}
	if !o.Claimed && (pausedForGood || !o.Ready && o.Due.IsZero()) {
		err = w.finishDraining(ctx, drainers, pausedForGood)
	}
	return min(delay, drainPoll), err
}

// reportWarning reports a warning of the server, unless the previous check had it too.
func (w *idleWait) reportWarning(ctx context.Context, warning string) {
	if warning != "" && warning != w.warning {
		w.client.warn(ctx, slog.LevelWarn, "work queue is degraded", fmt.Errorf("queue %q: %s", w.name, warning))
	}
	w.warning = warning
}

func (w *idleWait) removePause(ctx context.Context, pause driver.Entry) error {
	if _, err := w.client.store.Swap(ctx, pause, nil); !errors.Is(err, driver.ErrConflict) {
		return err
	}
	return nil // another client has removed or replaced it
}

// finishDraining counts the items, and ends the wait of the drainers unless work has appeared.
func (w *idleWait) finishDraining(ctx context.Context, drainers []*taker, pausedForGood bool) error {
	tally, err := w.client.tallyItems(ctx, w.name)
	if end := drainEnd(tally.Pending(), tally.Dead, pausedForGood); err == nil && end != nil && tally.Claimed == 0 {
		w.fail(end, drainers...)
	}
	return err
}

// tallyItems returns the counts of one queue. The store must have an inspector.
func (c *Client) tallyItems(ctx context.Context, queue string) (dispatch.Tally, error) {
	tallies, err := c.store.inspector.TallyItems(ctx, queue, false)
	if len(tallies) == 0 {
		return dispatch.Tally{Queue: queue}, err
	}
	return tallies[0], err
}
