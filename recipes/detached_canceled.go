package recipes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A waiter that is paused or disconnected misses the notice of its eviction. It would take the loss of its session for an outage,
// and acquire a lock that no step is left to release. CancelDetached therefore also records the ID, and such a waiter checks that.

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
// accepts that a role lacks the permission, or that nothing was ever stored.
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
	if err != nil && (hasWaiters || !errors.Is(err, ErrDenied) && !errors.Is(err, ErrNoStore)) {
		s.client.Warn(ctx, fmt.Errorf("a paused or disconnected waiter with the ID %q may still acquire the lock: %w", id, err))
	}
}

// acquireUnlessCanceled is acquire for a request with an ID.
func (s detachedHolds) acquireUnlessCanceled(ctx context.Context, r *detachedRequest, lock Locker[*Hold]) (DetachedHold, error) {
	var before *cancellations // nil until it has been read
	hold, err := s.acquireOnce(ctx, r, lock, func() {
		if before != nil || s.queues == nil {
			return
		}
		limited, cancel := context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
		defer cancel()
		log, _ := cancellationLog(s.client).Get(limited) // without it, an earlier cancellation of the ID counts too
		before = &log.Value
	})
	lost, ok := errors.AsType[*LostError](err)
	if !ok || lost.Reason == LostBroken || lost.Reason == LostClosed || s.queues == nil || r.Try {
		return hold, err
	}
	if s.wasCanceled(ctx, r, cmp.Or(before, &cancellations{}).Total, err) {
		err = &LostError{Name: cmp.Or(lost.Name, r.names[0]), Reason: LostBroken, Why: cancellationReason(r.ID)}
	}
	return hold, err
}

// wasCanceled reports whether the request's ID is among the cancellations after the first skip. It waits for the end of an
// outage, and reports that with cause.
func (s detachedHolds) wasCanceled(ctx context.Context, r *detachedRequest, skip uint64, cause error) bool {
	var log Versioned[cancellations]
	var warn sync.Once
	_ = s.retry(ctx, func(attempt context.Context) (err error) { // the caller already has an error to return
		if log, err = cancellationLog(s.client).Get(attempt); Retryable(err) && ctx.Err() == nil {
			warn.Do(func() { s.client.Warn(ctx, fmt.Errorf("%w; waiting for the backend", cause)) })
		}
		return err
	})
	recent := log.Value.Hashes
	if added := log.Value.Total - skip; added < uint64(len(recent)) {
		recent = recent[len(recent)-int(added):]
	}
	return slices.ContainsFunc(r.names, func(name string) bool { return slices.Contains(recent, cancellationHash(r.ID, name)) })
}
