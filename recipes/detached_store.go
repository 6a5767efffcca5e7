package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// detachedHolds extends and removes the detached holds of a backend.
type detachedHolds struct {
	client *Client
	queues driver.Detacher // nil unless the client has wait queues, and supports detached holds in them
	leases *leaseStore     // nil unless the client has access to leases that the store expires

	acquiring bool // keys come from this call's own hold, which may not be detached yet
}

func (c *Client) detachedHolds() detachedHolds {
	s := detachedHolds{client: c, queues: c.store.detacher}
	if c.bridge != nil && s.queues != nil {
		s.leases = c.bridge.leases
	}
	return s
}

func (c *leaseCore) detachedHolds() detachedHolds {
	if !c.leaser.detaches {
		return detachedHolds{client: c.client}
	}
	return detachedHolds{client: c.client, leases: c.store}
}

// checkKey rejects a key that the client could never find. It would otherwise look like a hold that has ended.
func (s detachedHolds) checkKey(key HoldKey) error {
	problem := ""
	switch engine := s.client.Engine(); {
	case key.id == "":
		problem = "is empty"
	case key.engine != engine:
		problem = fmt.Sprintf("belongs to a hold on %s, but the backend is %s", sanitize(key.engine), engine)
	case key.queued && s.queues == nil:
		problem = "belongs to a hold in a wait queue, which a lease client cannot access"
	case !key.queued && s.leases == nil:
		problem = "belongs to a lease, which this client cannot access"
	default:
		return nil
	}
	return &InvalidError{Field: "key", Problem: problem}
}

func (s detachedHolds) renew(ctx context.Context, key HoldKey, d time.Duration) (DetachedHold, error) {
	if err := s.checkKey(key); err != nil {
		return DetachedHold{}, err
	}
	if err := checkDetachedDuration(d); err != nil {
		return DetachedHold{}, err
	}
	return s.extend(ctx, key, d, func(*entryMeta) {})
}

// clockDriftDivisor determines how much longer the store keeps a detached hold, in case its clock runs faster.
const clockDriftDivisor = 1000

// extend makes the hold last for at least d. Before each attempt, it lets edit change the metadata.
func (s detachedHolds) extend(ctx context.Context, key HoldKey, d time.Duration, edit func(*entryMeta)) (DetachedHold, error) {
	var expires time.Time
	found, err := s.change(ctx, key, func(ctx context.Context, e driver.Entry) error {
		if firstToken(e) != key.token { // the hold was interrupted, even if a late request has rejoined the lease
			// This removes an entry that has no lease, and cannot shorten one that has.
			return cmp.Or(s.queues.Extend(ctx, e, e.Value, MinDetachedDuration, 0), driver.ErrGone)
		}
		meta, _ := decodeMeta(e.Value) // the key proves that this package wrote it
		expires = laterOf(meta.Expires, time.Now().Add(d).UTC().Round(0))
		meta.TTL = "" // the client's adaptive TTL no longer applies
		meta.Expires = expires
		edit(&meta)
		left := d
		if key.queued && s.leases != nil { // after a shorter renewal by an older version, the session's TTL understates its expiry
			left = min(max(d, time.Until(expires)), MaxDetachedDuration)
		}
		value, err := meta.encode()
		switch ttl, sequence := left+left/clockDriftDivisor, uint64(expires.Unix()); {
		case err != nil:
			return err
		case key.queued:
			return s.queues.Extend(ctx, e, value, ttl, sequence)
		default:
			lease := driver.Lease{Name: key.name, ID: key.id, Token: key.token, Value: withRevision(value, sequence), Detached: true}
			return s.leases.requests.Do(ctx, throttle.Normal, func() error { return s.leases.leaser.Renew(ctx, lease, ttl) })
		}
	})
	switch {
	case err != nil:
		return DetachedHold{}, fmt.Errorf("extend the hold of lock %q: %w", key.name, err)
	case !found:
		return DetachedHold{}, &LostError{Name: key.name, Reason: LostUnknown}
	}
	return DetachedHold{Key: key, Expires: expires}, nil
}

func (s detachedHolds) release(ctx context.Context, key HoldKey) (released bool, err error) {
	if err := s.checkKey(key); err != nil {
		return false, err
	}
	var attached *driver.Entry
	released, err = s.removeUnless(ctx, key, func(ctx context.Context, e driver.Entry) (spare bool, err error) {
		if key.queued {
			if spare, err = s.client.isAttached(ctx, e); spare {
				attached = &e
			}
		}
		return spare, err
	})
	// A break lets the work stop before the next owner starts.
	if attached == nil || s.client.Break(ctx, key.name, readEntry(*attached), "released while work was running under it") == nil {
		return released, err
	}
	return s.remove(ctx, key)
}

// remove is release without regard for attached work.
func (s detachedHolds) remove(ctx context.Context, key HoldKey) (removed bool, err error) {
	return s.removeUnless(ctx, key, func(context.Context, driver.Entry) (bool, error) { return false, nil })
}

// removeUnless removes the hold's entry, unless spare returns true for it. found is false if the hold had already ended.
func (s detachedHolds) removeUnless(ctx context.Context, key HoldKey, spare func(context.Context, driver.Entry) (bool, error)) (found bool, err error) {
	unconfirmed := false // an earlier request may have removed the entry
	found, err = s.change(ctx, key, func(ctx context.Context, e driver.Entry) (err error) {
		if spared, err := spare(ctx, e); spared || err != nil {
			return err
		}
		if key.queued {
			err = s.queues.Remove(ctx, e)
		} else {
			lease := driver.Lease{Name: key.name, ID: key.id, Token: key.token}
			err = s.leases.requests.Do(ctx, throttle.Release, func() error { return s.leases.leaser.Release(ctx, lease) })
		}
		unconfirmed = unconfirmed || err != nil && !errors.Is(err, driver.ErrGone)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("release lock %q: %w", key.name, err)
	}
	return found || unconfirmed, nil
}

// change reads the hold's entry and passes it to write, until both succeed. It returns false if the hold has ended.
func (s detachedHolds) change(ctx context.Context, key HoldKey, write func(context.Context, driver.Entry) error) (found bool, err error) {
	err = s.retry(ctx, func(ctx context.Context) error {
		e, err := s.find(ctx, key)
		if e != nil {
			err = write(ctx, *e)
		}
		if found = e != nil && err == nil; errors.Is(err, driver.ErrGone) {
			return nil
		}
		return err
	})
	return found, err
}

// retry calls request until it succeeds, retrying cannot help, or ctx is done.
func (s detachedHolds) retry(ctx context.Context, request func(context.Context) error) error {
	var cause retryCause
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		attempt, cancel := context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
		err := request(attempt)
		cancel()
		if err = cause.explain(ctx, err); err == nil || isPermanent(err) || errors.Is(err, ErrDenied) || errors.Is(err, ErrClosed) || ctx.Err() != nil {
			return s.client.mapError(withContextError(ctx, err))
		}
	}
}

// find returns the hold's entry, or nil. An entry whose joint lease was broken can get a new token, and still blocks the queue.
func (s detachedHolds) find(ctx context.Context, key HoldKey) (*driver.Entry, error) {
	// A hold is almost always first, and its queue can be long.
	for scope := (driver.Scope{Space: driver.SpaceLock, Name: key.name, First: true, ID: key.id}); ; scope.First, scope.ID = false, "" {
		entries, err := s.client.list(ctx, scope)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(entries, func(e driver.Entry) bool {
			return e.ID == key.id && (firstToken(e) == key.token || key.queued && s.leases != nil)
		}); i >= 0 && s.mayChange(entries[i]) {
			return &entries[i], nil
		}
		if !scope.First {
			return nil, nil
		}
	}
}

// mayChange keeps a forged key from extending or removing an ordinary hold. A server gets its keys from its callers.
func (s detachedHolds) mayChange(e driver.Entry) bool {
	return s.acquiring || isDetachable(e) || readEntry(e).IsDetached()
}
