package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The bounds of the backoff after the work function fails.
const (
	minWorkBackoff = 100 * time.Millisecond
	maxWorkBackoff = 10 * time.Second
)

// expectedStopTime is how long canceled work counts against maxConcurrentMoves. Work that takes longer to stop does
// not hold up the handoff of other shards.
const expectedStopTime = 20 * time.Millisecond

// A shardWorker manages one shard for a member, from the request for the shard until its release.
type shardWorker struct {
	member *partitionMember
	shard  int

	ctx    context.Context // canceled when the shard must be released
	cancel context.CancelCauseFunc
	owned  atomic.Bool   // the shard has been acquired
	idle   atomic.Bool   // the work has stopped
	done   chan struct{} // closed when the worker has finished
	err    error         // set before done is closed if the member cannot continue

	// Owned by the member's goroutine.
	reassignedAt  time.Time          // when the shard was assigned to another member; zero if it is not
	successor     string             // the target of the current handoff
	cancelHandoff context.CancelFunc // nil unless a handoff is in progress
}

// run acquires the shard, works on it until the worker is canceled or the shard is lost, and then releases it.
func (w *shardWorker) run() {
	defer func() {
		w.cancel(nil)
		close(w.done)
		w.member.finished <- w
	}()
	hold, err := w.acquire()
	if err != nil {
		if w.ctx.Err() == nil {
			w.err = err
		}
		return
	}
	defer w.release(hold) // deferred in case the work calls runtime.Goexit
	w.owned.Store(true)
	w.serve(hold)
}

// acquire blocks until the member owns the shard. It retries transient errors for as long as the session lasts.
func (w *shardWorker) acquire() (*Hold, error) {
	for backoff := (retry.Backoff{}); ; backoff.Wait(w.ctx) {
		hold, err := w.acquireOnce()
		if err == nil || w.ctx.Err() != nil || !Retryable(err) || w.session().ended() {
			return hold, err
		}
		w.report(err)
	}
}

// acquireOnce joins the shard's wait queue with the membership's session, and blocks until it is first. It occupies
// a request slot only while joining.
func (w *shardWorker) acquireOnce() (*Hold, error) {
	p := w.member.partition
	lock := &lockable{
		client: p.client, name: fmt.Sprintf("%s/%d", p.name, w.shard), queue: p.queue(w.shard),
		lockConfig: &p.client.defaultConfig,
	}
	if !w.acquireSlot(w.ctx) {
		return nil, w.ctx.Err()
	}
	qe, err := lock.enterWithSession(w.ctx, w.session(), w.member.shardTemplate.encode(time.Now()), (*queueEntry).sendEnter)
	<-w.member.requestSem
	if err != nil {
		return nil, err
	}
	if err := qe.wait(w.ctx); err != nil {
		return nil, err
	}
	return qe.grant(w.ctx)
}

func (w *shardWorker) session() *session { return w.member.membership.hold.entry.session }

// acquireSlot blocks until another request may be sent, and returns false if ctx is done first. The caller must
// free the slot by receiving from requestSem.
func (w *shardWorker) acquireSlot(ctx context.Context) bool {
	select {
	case w.member.requestSem <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// serve runs the work function, retrying on errors, until the worker is canceled or the shard is lost.
func (w *shardWorker) serve(hold *Hold) {
	ctx, cancel := context.WithCancelCause(hold.Context())
	defer cancel(nil)
	defer context.AfterFunc(w.ctx, func() {
		if s := w.session(); !s.ended() && s.client.ctx.Err() == nil { // otherwise the hold is canceled, with a cause that names the shard
			cancel(context.Cause(w.ctx))
		}
	})()
	shard := &Shard{index: w.shard, hold: hold}
	for backoff := (retry.Backoff{Initial: minWorkBackoff, Max: maxWorkBackoff}); ctx.Err() == nil; backoff.Wait(ctx) {
		began := time.Now()
		err := w.member.work(ctx, shard)
		if err == nil {
			<-ctx.Done()
			return
		}
		if !isContextError(ctx, err) {
			w.report(err)
		}
		if time.Since(began) > maxWorkBackoff {
			backoff.Reset() // the work ran successfully for a while
		}
	}
}

// isContextError reports whether err merely reflects that ctx is done.
func isContextError(ctx context.Context, err error) bool {
	return ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx)))
}

// release releases the shard after the work has stopped. If the store does not confirm within CloseTimeout, the
// release continues in the background.
func (w *shardWorker) release(hold *Hold) {
	w.idle.Store(true)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), w.member.partition.client.opts.CloseTimeout)
	defer cancel()
	if w.acquireSlot(ctx) {
		defer func() { <-w.member.requestSem }()
	}
	err := hold.Unlock(ctx)
	if lost := (*LostError)(nil); errors.As(err, &lost) && lost.Reason == LostBroken {
		w.report(err) // another member may have owned the shard concurrently
	}
}

// keep cancels any pending handoff, because the shard is assigned to this member.
func (w *shardWorker) keep() {
	w.reassignedAt = time.Time{}
	if w.cancelHandoff != nil {
		w.cancelHandoff()
		w.cancelHandoff = nil
	}
}

// handOffWhenSettled starts a handoff to successor once the shard has been assigned to other members for Settle. It
// returns the time until it should be called again.
func (w *shardWorker) handOffWhenSettled(successor string, now time.Time) time.Duration {
	if w.reassignedAt.IsZero() {
		w.reassignedAt = now
	}
	left := w.reassignedAt.Add(w.member.partition.opts.Settle).Sub(now)
	switch {
	case left > 0:
		return left
	case w.cancelHandoff == nil || w.successor != successor:
		w.handOff(successor, errReassigned)
	}
	return maxIdleWait
}

// handOff starts a goroutine that cancels the work with cause as soon as successor is waiting for the shard. An
// empty successor matches any member.
func (w *shardWorker) handOff(successor string, cause error) {
	if w.cancelHandoff != nil {
		w.cancelHandoff()
	}
	var ctx context.Context
	ctx, w.cancelHandoff = context.WithCancel(w.ctx)
	w.successor = successor
	// The goroutine exits when the worker finishes or cancelHandoff is called.
	w.member.background.Go(func() {
		if !w.awaitSuccessor(ctx, successor) {
			return
		}
		select {
		case w.member.moveSem <- struct{}{}:
			defer func() { <-w.member.moveSem }()
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
		w.cancel(cause)
		timer := time.NewTimer(expectedStopTime)
		defer timer.Stop()
		select {
		case <-w.done:
		case <-timer.C:
			if w.idle.Load() {
				<-w.done
			}
		}
	})
}

// awaitSuccessor polls until successor is waiting for the shard, because releasing it sooner would leave it idle.
// It returns false if ctx is done first.
func (w *shardWorker) awaitSuccessor(ctx context.Context, successor string) bool {
	p := w.member.partition
	q := p.queue(w.shard)
	if successor == "" {
		retry.Sleep(ctx, retry.Jitter(retry.DefaultInitial)) // the other members have only just been notified
	}
	for backoff := (retry.Backoff{}); w.acquireSlot(ctx); backoff.Wait(ctx) {
		entries, err := p.client.list(ctx, driver.Scope{Space: q.Space, Name: q.Name})
		<-w.member.requestSem
		if err != nil && !Retryable(err) { // the queue cannot be read, so hand off regardless
			return ctx.Err() == nil
		}
		for i, e := range entries {
			if n, _ := decodeMemberMeta(readEntry(e).Published); i > 0 && (successor == "" || n.Member == successor) {
				return true
			}
		}
	}
	return false
}

// report passes a recoverable error to OnError.
func (w *shardWorker) report(err error) {
	p := w.member.partition
	p.opts.OnError(withPrefix(fmt.Sprintf("shard %d of partition %q", w.shard, p.name), err))
}
