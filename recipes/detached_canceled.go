package recipes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// CancelDetached cannot find every earlier call with its ID. A call may be stalled before it has an entry, be moving to a new
// one, or have lost its session. CancelDetached therefore first records the ID, and then reads the front of the queue. A call first
// reaches the front, and then reads the records. Whatever the order of these steps, at least one side sees the other.
//
// An ID can be used again, so a record applies only to the calls that started before it. Those that follow a call's first read
// certainly do. For the others, only the clocks can tell.

const (
	// The records are spread over registers by ID, so that concurrent cancellations rarely conflict.
	cancellationShards = 64
	maxCancellations   = 32 // in each register

	// freshCall is how long a call counts as later than every cancellation, which saves it the read. A request can take as long
	// to reach its server, which cannot know that either.
	freshCall = 100 * time.Millisecond
	// If a call's first read takes longer than stalledCall, the excess is allowed for clock skew, up to maxCancellationSkew.
	stalledCall         = time.Second
	maxCancellationSkew = 5 * time.Second
)

// A cancellationLog is the value of a register that has recent cancellations.
type cancellationLog struct {
	Total  uint64         `json:"total"`  // counts all that were ever added
	Recent []cancellation `json:"recent"` // oldest first
}

type cancellation struct {
	Hash string `json:"hash"` // see cancellationHash
	At   int64  `json:"at"`   // in Unix milliseconds, by the clock of the client that canceled
}

func cancellationRegister(c *Client, id string) *Register[cancellationLog] {
	key := driver.Queue{Space: driver.SpaceCanceled, Name: fmt.Sprintf("ids-%02x", crc32.ChecksumIEEE([]byte(id))%cancellationShards)}
	return &Register[cancellationLog]{client: c, name: key.Name, queue: key}
}

// cancellationHash includes the caller to which a cancellation is restricted, if any; see detach.WithCaller.
func cancellationHash(id, name, caller string) string {
	sum := sha256.Sum256([]byte(id + "\x00" + name + "\x00" + caller))
	return base64.RawURLEncoding.EncodeToString(sum[:12])
}

func cancellationReason(id string) string { return fmt.Sprintf("its ID %q was released", id) }

// recordCancellation retries for at most ConnectTimeout, because a failure must not keep a lock held.
func (s detachedHolds) recordCancellation(ctx context.Context, id string, names []string) error {
	if s.queues == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
	defer cancel()
	register, caller := cancellationRegister(s.client, id), detach.CallerOf(ctx)
	add := func(log cancellationLog) cancellationLog {
		for _, name := range names {
			log.Total, log.Recent = log.Total+1, append(log.Recent, cancellation{cancellationHash(id, name, caller), time.Now().UnixMilli()})
		}
		log.Recent = log.Recent[max(0, len(log.Recent)-max(maxCancellations, len(names))):]
		return log
	}
	err := s.retry(ctx, func(ctx context.Context) error {
		_, err := register.Update(ctx, func(log cancellationLog) (cancellationLog, error) { return add(log), nil })
		switch {
		case errors.Is(err, ErrNoStore): // no call can have acquired anything
			return nil
		case !errors.Is(err, ErrConflict):
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		}
		return register.set(ctx, add(cancellationLog{})) // the value is malformed
	})
	if err != nil {
		return fmt.Errorf("cannot record the release of the ID %q, so a delayed request with it may still acquire the lock: %w", id, err)
	}
	return nil
}

// A cancellationCheck finds out whether the ID of one call has been canceled since the call started. It is safe for concurrent
// use. A nil *cancellationCheck finds nothing.
type cancellationCheck struct {
	holds   detachedHolds
	id      string
	names   map[string]string // of the locks, by the hashes that apply to the call
	start   time.Time
	bounded bool // the call does not wait for the end of an outage

	queued  atomic.Bool               // the call is for a detached waiter, whose entry is confirmed
	resumed atomic.Bool               // the call has taken over the entry of an earlier one
	first   atomic.Pointer[firstRead] // nil until a read has succeeded
}

// A firstRead is the state of the log at the start of a call, or later if the call has stalled.
type firstRead struct {
	cancellationLog
	returned time.Time
	early    bool // see begin
}

// newCancellationCheck returns nil if the request has no ID, or the client records no cancellations.
func (s detachedHolds) newCancellationCheck(ctx context.Context, r *detachedRequest) *cancellationCheck {
	if r.ID == "" || s.queues == nil {
		return nil
	}
	k := &cancellationCheck{holds: s, id: r.ID, names: map[string]string{}, start: time.Now(), bounded: r.Try}
	for _, name := range r.names {
		k.names[cancellationHash(r.ID, name, "")] = name
		k.names[cancellationHash(r.ID, name, detach.CallerOf(ctx))] = name
	}
	return k
}

// begin makes the first read unless there has been one, so that a long wait does not depend on clocks. It returns false if that fails.
// early means that the call has not created an entry yet.
func (k *cancellationCheck) begin(ctx context.Context, early bool) bool {
	if k == nil || k.first.Load() != nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, k.holds.client.opts.ConnectTimeout)
	defer cancel()
	log, err := cancellationRegister(k.holds.client, k.id).Get(ctx)
	if !Retryable(err) { // as in read
		k.first.CompareAndSwap(nil, &firstRead{log.Value, time.Now(), early})
	}
	return !Retryable(err)
}

// beginIfSlow calls begin in the background, until it succeeds or stop is called, once the call is no longer fresh.
func (k *cancellationCheck) beginIfSlow(ctx context.Context) (stop func()) {
	return lifetime.Repeat(ctx, freshCall, func(ctx context.Context) (time.Duration, bool) { return stalledCall / 4, !k.begin(ctx, false) })
}

// confirm returns nil if the call may acquire the lock, and a *LostError if its ID was canceled.
func (k *cancellationCheck) confirm(ctx context.Context) error {
	if k == nil || time.Since(k.start) < freshCall {
		return nil
	}
	_, err := k.guard(ctx)
	return err
}

// guard is like confirm, but always reads. It returns the register that must stay unchanged until the call has acquired the lock.
func (k *cancellationCheck) guard(ctx context.Context) (driver.Entry, error) {
	stored, log, err := k.read(ctx, fmt.Errorf("the ID %q may have been released", k.id))
	if err != nil {
		return driver.Entry{}, err
	}
	return stored, k.evaluate(log, false)
}

// explain is for a call that has lost an entry, because of cause. It returns a *LostError if the ID is known to have been canceled.
func (k *cancellationCheck) explain(ctx context.Context, cause error) error {
	if k == nil {
		return nil
	}
	_, log, err := k.read(ctx, cause)
	if err != nil { // the caller's next request reports a lasting error
		return nil
	}
	return k.evaluate(log, true)
}

// read waits for the end of an outage, unless the call is bounded, and reports that with cause. The log counts as empty if the
// client can never read it.
func (k *cancellationCheck) read(ctx context.Context, cause error) (stored driver.Entry, _ cancellationLog, _ error) {
	c := k.holds.client
	if k.bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.opts.ConnectTimeout)
		defer cancel()
	}
	var log Versioned[cancellationLog]
	var warn sync.Once
	err := k.holds.retry(ctx, func(attempt context.Context) (err error) {
		if stored, log, err = cancellationRegister(c, k.id).read(attempt); Retryable(err) && ctx.Err() == nil {
			warn.Do(func() {
				c.warn(ctx, slog.LevelWarn, "cannot check for a cancellation", fmt.Errorf("%w; waiting for the backend", cause))
			})
		}
		return err
	})
	if err == nil || errors.Is(err, ErrDenied) || errors.Is(err, ErrConflict) {
		return stored, log.Value, nil
	}
	return stored, log.Value, fmt.Errorf("check whether the ID %q was released: %w", k.id, err)
}

// errMaybeCanceled ends a call that has stalled, if the log may have dropped its record, or only the clocks show that the record
// precedes the call. The caller's next attempt starts later, so it is not in doubt.
var errMaybeCanceled = fmt.Errorf("%w: the request was delayed, and its ID may have been released in the meantime; try again", ErrUnavailable)

// evaluate returns a *LostError if a record applies to the call. With removed, the loss of an entry already suggests that.
func (k *cancellationCheck) evaluate(log cancellationLog, removed bool) error {
	k.first.CompareAndSwap(nil, &firstRead{log, time.Now(), false})
	first := k.first.Load()
	var applicable []cancellation
	if log.Total > first.Total {
		applicable = slices.Clone(log.Recent[len(log.Recent)-int(min(log.Total-first.Total, uint64(len(log.Recent)))):])
	}
	inDoubt := false
	for _, record := range first.Recent {
		switch {
		case removed && k.resumed.Load() && record.At < k.start.UnixMilli(): // a lagging mirror may have shown the canceled entry
			inDoubt = inDoubt || k.names[record.Hash] != ""
		case removed && !first.early:
			applicable = append(applicable, record)
		case !k.mayFollowStart(record, removed):
		case removed || record.At > k.start.UnixMilli():
			applicable = append(applicable, record)
		default:
			inDoubt = inDoubt || k.names[record.Hash] != ""
		}
	}
	for _, record := range applicable {
		if name, ok := k.names[record.Hash]; ok {
			return &LostError{Name: name, Reason: LostBroken, Why: cancellationReason(k.id)}
		}
	}
	droppedEarly := len(first.Recent) > 0 && first.Total > uint64(len(first.Recent)) && k.mayFollowStart(first.Recent[0], false)
	// A long wait must not fail because of this. It has an entry, which only a lagging mirror can hide from CancelDetached.
	droppedLater := log.Total > first.Total+uint64(len(log.Recent)) && k.bounded && !k.queued.Load()
	if inDoubt || droppedEarly || droppedLater {
		return errMaybeCanceled
	}
	return nil
}

// mayFollowStart reports whether a record in the first read was written after the call had started, by the clocks. Unless that
// read has stalled, a wrong clock must not cancel a call that follows the cancellation.
func (k *cancellationCheck) mayFollowStart(record cancellation, removed bool) bool {
	at, returned := time.UnixMilli(record.At), k.first.Load().returned
	took := returned.Sub(k.start)
	if took > stalledCall {
		return at.After(k.start.Add(-min(took-stalledCall, maxCancellationSkew)))
	}
	return (removed || took >= freshCall) && at.After(k.start) && !at.After(returned)
}

// acquireUnlessCanceled is acquire for a request with an ID.
func (s detachedHolds) acquireUnlessCanceled(ctx context.Context, r *detachedRequest, lock Locker[*Hold]) (DetachedHold, error) {
	hold, err := s.acquireOnce(ctx, r, lock)
	lost, ok := errors.AsType[*LostError](err)
	if !ok || lost.Reason == LostBroken || lost.Reason == LostClosed || r.Try {
		return hold, err
	}
	return hold, cmp.Or(r.canceled.explain(ctx, err), err)
}

var errEntryRemoved = errors.New("another client may have removed the waiter's entry")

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
