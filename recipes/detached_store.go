package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// detachedHolds implements the detached holds of a backend. This file finds and extends them.
type detachedHolds struct {
	client *Client
	queues driver.Detacher // nil unless the client has wait queues, and supports detached holds in them
	leases *leaseStore     // nil unless the client has access to leases that the store expires

	leaseTTL time.Duration // how long work under a lease may continue without contact to the store
}

func (c *Client) detachedHolds() detachedHolds {
	s := detachedHolds{client: c, queues: c.store.detacher, leaseTTL: defaultLeaseTTL}
	if c.bridge != nil && s.queues != nil {
		s.leases = c.bridge.leases
	}
	return s
}

func (c *leaseCore) detachedHolds() detachedHolds {
	if !c.leaser.detaches {
		return detachedHolds{client: c.client}
	}
	return detachedHolds{client: c.client, leases: c.store, leaseTTL: c.TTL()}
}

// A storedHold makes the requests for one detached hold, which is either a queuedHold or a leasedHold. Each method makes one
// attempt, and returns driver.ErrGone if the hold has ended.
type storedHold interface {
	// find returns the hold's entry. If ttl is positive, the caller intends to extend the hold by that much.
	find(ctx context.Context, ttl time.Duration) (driver.Entry, error)
	// write replaces the metadata of e, and makes the hold last for at least ttl. After driver.ErrConflict, e is outdated.
	write(ctx context.Context, e driver.Entry, meta entryMeta, ttl time.Duration) error
	remove(ctx context.Context, e driver.Entry) error
	// removeIdle removes the hold unless work may be attached to it. It then returns errBusy.
	removeIdle(ctx context.Context) error
	// needsSeal reports whether e, which has the given metadata, must be sealed before its removal.
	needsSeal(e driver.Entry, meta entryMeta) bool
	// work returns the work that has announced itself under the hold.
	work(ctx context.Context, e driver.Entry) ([]attachedWork, error)
}

// stored selects the implementation for a key that checkKey accepts.
func (s detachedHolds) stored(key HoldKey) storedHold {
	if key.queued {
		return queuedHold{s.client, key}
	}
	return leasedHold{s.leases, key}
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

// pickEntry returns the entry that key refers to. It keeps a forged key from reaching an ordinary hold, because a server gets
// its keys from its callers.
func pickEntry(entries []driver.Entry, key HoldKey, anyToken bool) (driver.Entry, error) {
	i := slices.IndexFunc(entries, func(e driver.Entry) bool { return e.ID == key.id && (anyToken || firstToken(e) == key.token) })
	if i < 0 || !key.own && !isDetachable(entries[i]) && !readEntry(entries[i]).IsDetached() {
		return driver.Entry{}, driver.ErrGone
	}
	return entries[i], nil
}

func (s detachedHolds) renew(ctx context.Context, key HoldKey, d time.Duration) (DetachedHold, error) {
	if err := cmp.Or(s.checkKey(key), checkDetachedDuration(d)); err != nil {
		return DetachedHold{}, err
	}
	slot, err := s.client.renewals.Acquire(ctx, nil)
	if err != nil {
		return DetachedHold{}, fmt.Errorf("extend the hold of lock %q: %w", key.name, errdetail.Errorf(ErrUnavailable, "%w", err))
	}
	defer slot.Release(nil) // a renewal retries through an outage
	return s.extend(inflight.WithRenewal(ctx), &extension{key: key, duration: d})
}

// clockDriftDivisor determines how much longer the store keeps a detached hold, in case its clock runs faster.
const clockDriftDivisor = 1000

func withDrift(d time.Duration) time.Duration { return d + d/clockDriftDivisor }

// An extension makes a hold last for at least a duration.
type extension struct {
	key      HoldKey
	duration time.Duration
	known    *driver.Entry    // if not nil, saves the first attempt a read
	edit     func(*entryMeta) // if not nil, changes the metadata before each attempt

	sent time.Time // set to the start of the last attempt, from which the duration counts
	seal *seal     // set if the hold is sealed
}

func (s detachedHolds) extend(ctx context.Context, x *extension) (DetachedHold, error) {
	hold, stored := DetachedHold{Key: x.key}, s.stored(x.key)
	found, err := s.try(ctx, func(ctx context.Context) error {
		x.sent = time.Now()
		e, err := x.find(ctx, stored)
		if err != nil {
			return err
		}
		if err := checkCaller(ctx, e); err != nil {
			return err
		}
		meta, _ := decodeMeta(e.Value) // the key proves that this package wrote it
		x.seal = meta.Seal
		if x.seal != nil || meta.Expires.IsZero() && !x.key.own { // only its owner knows whether a waiter has been admitted
			return driver.ErrGone
		}
		meta.setExpiry(x.sent, x.duration)
		if x.edit != nil {
			x.edit(&meta)
		}
		hold.Expires = meta.Expires
		return stored.write(ctx, e, meta, x.duration)
	})
	switch {
	case err != nil:
		return DetachedHold{}, fmt.Errorf("extend the hold of lock %q: %w", x.key.name, err)
	case x.seal != nil:
		return DetachedHold{}, x.seal.notice(x.key).lostError()
	case !found:
		return DetachedHold{}, &LostError{Name: x.key.name, Reason: LostUnknown}
	}
	hold.Key.own = false
	return hold, nil
}

func (x *extension) find(ctx context.Context, stored storedHold) (driver.Entry, error) {
	if e := x.known; e != nil {
		x.known = nil
		return *e, nil
	}
	return stored.find(ctx, x.duration)
}

// setExpiry records that a hold lasts for at least d from start.
func (m *entryMeta) setExpiry(start time.Time, d time.Duration) {
	m.Expires = laterOf(m.Expires, start.Add(d).UTC().Round(0))
	m.TTL = "" // the client's adaptive TTL no longer applies
}

// change reads the hold's entry and passes it to write, until both succeed. It returns false if the hold has ended.
func (s detachedHolds) change(ctx context.Context, key HoldKey, write func(context.Context, driver.Entry) error) (found bool, err error) {
	return s.try(ctx, func(ctx context.Context) error {
		e, err := s.stored(key).find(ctx, 0)
		if err != nil {
			return err
		}
		return write(ctx, e)
	})
}

// try is like retry, but returns false instead of driver.ErrGone.
func (s detachedHolds) try(ctx context.Context, request func(context.Context) error) (found bool, err error) {
	err = s.retry(ctx, func(ctx context.Context) error {
		err := request(ctx)
		found = err == nil
		if errors.Is(err, driver.ErrGone) {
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
		_, err := readUntilClosed(attempt, s.client, func(ctx context.Context) (none struct{}, _ error) { return none, request(ctx) })
		cancel()
		if err = cause.explain(ctx, err); err == nil || isPermanent(err) || errors.Is(err, ErrDenied) || errors.Is(err, ErrClosed) || ctx.Err() != nil {
			return withContextError(ctx, err)
		}
	}
}

// list is Client.list with retries.
func (s detachedHolds) list(ctx context.Context, scope driver.Scope) (entries []driver.Entry, err error) {
	err = s.retry(ctx, func(ctx context.Context) (err error) {
		entries, err = s.client.reader.List(ctx, scope)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("lock %q: %w", scope.Name, err)
	}
	return entries, nil
}
