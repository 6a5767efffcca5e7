package recipes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A waiter that is paused or disconnected misses the notice of its eviction. It would take the loss of its session for an outage,
// and acquire a lock that no step is left to release. CancelDetached therefore also records the ID, and such a waiter checks that.
// So does one that replaces an entry that it has lost, or that it lost while it moved to a new one.

// maxCancellations is the number of cancellations that the store keeps.
const maxCancellations = 256

// cancellations is the value of the register that has the recent cancellations.
type cancellations struct {
	Total  uint64   `json:"total"`  // counts all that were ever added, so that a waiter can ignore those before its wait
	Hashes []string `json:"hashes"` // see cancellationHash; oldest first
}

func cancellationLog(c *Client) *Register[cancellations] {
	key := driver.Queue{Space: driver.SpaceCanceled, Name: "ids"}
	return &Register[cancellations]{client: c, name: key.Name, queue: key}
}

func cancellationHash(id, name string) string {
	sum := sha256.Sum256([]byte(id + "\x00" + name))
	return base64.RawURLEncoding.EncodeToString(sum[:12])
}

func cancellationReason(id string) string { return fmt.Sprintf("its ID %q was released", id) }

// recordCancellation only warns about a failure, which must not keep a lock held. Unless a waiter is known to be affected, it
// accepts that nothing was ever stored.
func (s detachedHolds) recordCancellation(ctx context.Context, id string, names []string, hasWaiters bool) {
	if s.queues == nil {
		return
	}
	limited, cancel := context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
	defer cancel()
	_, err := cancellationLog(s.client).Update(limited, func(log cancellations) (cancellations, error) {
		for _, name := range names {
			log.Total, log.Hashes = log.Total+1, append(log.Hashes, cancellationHash(id, name))
		}
		log.Hashes = log.Hashes[max(0, len(log.Hashes)-maxCancellations):]
		return log, nil
	})
	if err != nil && (hasWaiters || !errors.Is(err, ErrNoStore)) {
		s.client.warn(ctx, slog.LevelWarn, "cannot record a cancellation",
			fmt.Errorf("a paused or disconnected waiter with the ID %q may still acquire the lock: %w", id, err))
	}
}

// acquireUnlessCanceled is acquire for a request with an ID.
func (s detachedHolds) acquireUnlessCanceled(ctx context.Context, r *detachedRequest, lock Locker[*Hold]) (DetachedHold, error) {
	hold, err := s.acquireOnce(ctx, r, lock)
	lost, ok := errors.AsType[*LostError](err)
	if !ok || lost.Reason == LostBroken || lost.Reason == LostClosed || r.Try {
		return hold, err
	}
	return hold, cmp.Or(s.checkCanceled(ctx, r, err), err)
}

// skipEarlierCancellations makes checkCanceled ignore the cancellations so far, unless it has been called before. Otherwise, and
// after a failed read, an earlier cancellation of the ID counts too.
func (s detachedHolds) skipEarlierCancellations(ctx context.Context, r *detachedRequest) {
	if r.earlierCancellations != nil || s.queues == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
	defer cancel()
	log, _ := cancellationLog(s.client).Get(ctx)
	r.earlierCancellations = &log.Value.Total
}

var errEntryRemoved = errors.New("another client may have removed the waiter's entry")

// checkCanceled returns a *LostError if the request's ID is known to have been canceled. Unless the request is a try, it waits for
// the end of an outage, and reports that with cause.
func (s detachedHolds) checkCanceled(ctx context.Context, r *detachedRequest, cause error) error {
	if s.queues == nil {
		return nil
	}
	if r.Try {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
		defer cancel()
	}
	var log Versioned[cancellations]
	var warn sync.Once
	_ = s.retry(ctx, func(attempt context.Context) (err error) { // the caller's next request reports a lasting error
		if log, err = cancellationLog(s.client).Get(attempt); Retryable(err) && ctx.Err() == nil {
			warn.Do(func() {
				s.client.warn(ctx, slog.LevelWarn, "cannot check for a cancellation", fmt.Errorf("%w; waiting for the backend", cause))
			})
		}
		return err
	})
	return log.Value.lossOf(r)
}

// lossOf returns a *LostError if the log has a cancellation that applies to r.
func (log cancellations) lossOf(r *detachedRequest) error {
	recent := log.Hashes
	if added := log.Total - *cmp.Or(r.earlierCancellations, new(uint64)); added < uint64(len(recent)) {
		recent = recent[len(recent)-int(added):]
	}
	for _, name := range r.names {
		if slices.Contains(recent, cancellationHash(r.ID, name)) {
			return &LostError{Name: name, Reason: LostBroken, Why: cancellationReason(r.ID)}
		}
	}
	return nil
}

// takeOverFrom must be called before old, which qe replaces, is removed. If old still exists, so that the two overlap,
// CancelDetached finds qe. Otherwise, it may already have returned. On error, qe leaves the queue.
func (qe *queueEntry) takeOverFrom(ctx context.Context, old *queueEntry) error {
	l := qe.lock
	if l.checkCanceled == nil {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, l.client.opts.ConnectTimeout)
	defer cancel()
	_, err := old.session.queues.Ahead(limited, old.snapshot())
	if err != nil {
		err = l.checkCanceled(ctx)
	}
	if err != nil {
		qe.removeAsync()
	}
	return err
}

// confirmMove is like takeOverFrom, for a detached waiter whose entry e replaces w.leaving. Only a loss is final.
func (w *detachedWait) confirmMove(ctx context.Context, e *queuedEntry) error {
	if w.leaving == nil || w.leaving.ID == e.ID {
		return nil
	}
	_, err := w.holds.reread(ctx, w.leaving.Entry)
	if errors.Is(err, driver.ErrGone) {
		var log Versioned[cancellations]
		log, err = cancellationLog(w.holds.client).Get(ctx)
		if lost := log.Value.lossOf(w.request); lost != nil {
			_, _ = w.holds.withdrawWaiter(ctx, e.Entry, withdrawnByCaller) // otherwise, it lapses
			return lost
		}
		if !Retryable(err) { // as in checkCanceled
			err = nil
		}
	}
	if err == nil {
		w.leaving = nil
	}
	return err
}
