package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The pauses after work that failed.
const (
	firstWorkPause = 100 * time.Millisecond
	lastWorkPause  = 10 * time.Second
)

// stopsWithin is the time in which work is expected to stop. While it takes longer, it
// keeps no other shard from being handed over.
const stopsWithin = 20 * time.Millisecond

// A shardWorker is what a member does with one shard, from before it asks for it until it has
// given it up.
type shardWorker struct {
	member *partitionMember
	shard  int

	ctx    context.Context // ends when the shard is to be given up
	cancel context.CancelCauseFunc
	owned  atomic.Bool   // it has been granted
	idle   atomic.Bool   // the work has stopped
	done   chan struct{} // closed when it is given up
	err    error         // set before that: why the member can't go on

	// Of the member's goroutine:
	foreign time.Time          // since when the shard is another's; zero while it is assigned to the member
	heir    string             // whose it is
	stay    context.CancelFunc // ends the handing over; nil while there is none
}

// run takes the shard, works on it until it is to be given up or is lost, and gives it
// up when the work has stopped.
func (w *shardWorker) run() {
	defer func() {
		w.cancel(nil)
		close(w.done)
		w.member.finished <- w
	}()
	hold, err := w.take()
	if err != nil {
		if w.ctx.Err() == nil {
			w.err = err
		}
		return
	}
	defer w.giveUp(hold) // also when the work ends its goroutine
	w.owned.Store(true)
	w.serve(hold)
}

// take waits until the shard is owned. What can pass is tried again, for as long as
// the membership is there.
func (w *shardWorker) take() (*Hold, error) {
	for backoff := (retry.Backoff{}); ; backoff.Pause(w.ctx) {
		hold, err := w.enter()
		if err == nil || w.ctx.Err() != nil || !Retryable(err) || w.session().over() {
			return hold, err
		}
		w.report(err)
	}
}

// enter takes a place in the shard's queue, in the session of the membership, and
// waits until it is the first. The waiting takes no room from the requests of others.
func (w *shardWorker) enter() (*Hold, error) {
	of := w.member.partition
	lock := &lockable{client: of.client, name: fmt.Sprintf("%s/%d", of.name, w.shard), queue: of.queue(w.shard), lockStyle: &of.client.style}
	if !w.awaitRoom(w.ctx) {
		return nil, w.ctx.Err()
	}
	p, err := lock.enterBy(w.ctx, w.session(), w.member.claim.at(time.Now()))
	<-w.member.room
	if err != nil {
		return nil, err
	}
	if err := p.wait(w.ctx); err != nil {
		return nil, err
	}
	return p.grant(w.ctx)
}

func (w *shardWorker) session() *session { return w.member.membership.hold.place.session }

// awaitRoom waits until another request may be sent, after which a value has to be taken
// from room. It reports false when the context ends first.
func (w *shardWorker) awaitRoom(ctx context.Context) bool {
	select {
	case w.member.room <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// serve has the work done until the shard is to be given up or is lost, and returns
// when it has stopped.
func (w *shardWorker) serve(hold *Hold) {
	ctx, cancel := context.WithCancelCause(hold.Context())
	defer cancel(nil)
	defer context.AfterFunc(w.ctx, func() { cancel(context.Cause(w.ctx)) })()
	shard := &Shard{index: w.shard, hold: hold}
	for backoff := (retry.Backoff{First: firstWorkPause, Last: lastWorkPause}); ctx.Err() == nil; backoff.Pause(ctx) {
		began := time.Now()
		err := w.member.work(ctx, shard)
		if err == nil {
			<-ctx.Done()
			return
		}
		if !saysSo(ctx, err) {
			w.report(err)
		}
		if time.Since(began) > lastWorkPause {
			backoff.Reset() // it had worked for a while
		}
	}
}

// saysSo reports whether an error only says that the context has ended.
func saysSo(ctx context.Context, err error) bool {
	return ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx)))
}

// giveUp releases the shard, once the work has stopped. If the service does not confirm
// in time that goes on in the background.
func (w *shardWorker) giveUp(hold *Hold) {
	w.idle.Store(true)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), w.member.partition.client.opts.CloseTimeout)
	defer cancel()
	if w.awaitRoom(ctx) {
		defer func() { <-w.member.room }()
	}
	err := hold.Unlock(ctx)
	if lost := (*LostError)(nil); errors.As(err, &lost) && lost.Reason == LostBroken {
		w.report(err) // another may have owned it at the same time
	}
}

// keep has the member keep the shard.
func (w *shardWorker) keep() {
	w.foreign = time.Time{}
	if w.stay != nil {
		w.stay()
		w.stay = nil
	}
}

// pass hands the shard over to another member when it has been that one's, or a
// third's, for long enough. It returns how long that will yet take.
func (w *shardWorker) pass(heir string, now time.Time) time.Duration {
	if w.foreign.IsZero() {
		w.foreign = now
	}
	left := w.foreign.Add(w.member.partition.opts.Settle).Sub(now)
	switch {
	case left > 0:
		return left
	case w.stay == nil || w.heir != heir:
		w.handTo(heir, errReassigned)
	}
	return lookAgain
}

// handTo has the work stop, for the cause, when the heir waits for the shard, or
// anyone for an heir of "". It does not wait for that.
func (w *shardWorker) handTo(heir string, cause error) {
	if w.stay != nil {
		w.stay()
	}
	var ctx context.Context
	ctx, w.stay = context.WithCancel(w.ctx)
	w.heir = heir
	// It ends with the worker, or with stay.
	w.member.handing.Go(func() {
		if !w.awaited(ctx, heir) {
			return
		}
		select {
		case w.member.turns <- struct{}{}:
			defer func() { <-w.member.turns }()
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
		w.cancel(cause)
		timer := time.NewTimer(stopsWithin)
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

// awaited returns true when the heir waits for the shard. Until then the shard is
// better off with its owner. It returns false when the context ends.
func (w *shardWorker) awaited(ctx context.Context, heir string) bool {
	p := w.member.partition
	q := p.queue(w.shard)
	if heir == "" {
		retry.Sleep(ctx, retry.Jitter(retry.First)) // others have only just been told
	}
	for backoff := (retry.Backoff{}); w.awaitRoom(ctx); backoff.Pause(ctx) {
		entries, err := p.client.list(ctx, driver.Scope{Space: q.Space, Name: q.Name})
		<-w.member.room
		if err != nil && !Retryable(err) { // it may not be known
			return ctx.Err() == nil
		}
		for i, e := range entries {
			if n, _ := readMemberNote(readEntry(e).Published); i > 0 && (heir == "" || n.Member == heir) {
				return true
			}
		}
	}
	return false
}

// report tells of an error that the member gets over.
func (w *shardWorker) report(err error) {
	p := w.member.partition
	p.opts.OnError(withPrefix(fmt.Sprintf("shard %d of partition %q", w.shard, p.name), err))
}
