package recipes

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// On a database, a lock has both a wait queue and a lease, because lease clients use the same names. This file presents
// their plain leases as entries ahead of the queue. bridge_watch.go does the same for watches, and lock_join.go makes
// entries wait for them.

// NewBridgedClient is like [NewClient], for a store whose sessions implement [driver.LeaseJoiner]. leaser must access
// the same leases. The client uses it to list, await and break plain leases, and never closes it. Of the options, it
// uses Client, Poll and MaxHolds.
func NewBridgedClient(store driver.Store, leaser driver.Leaser, opts *LeaseOptions) (*Client, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	c, err := NewClient(store, &o.Client)
	if err != nil {
		return nil, err
	}
	leases := newLeaseStore(leaser, o)
	leases.timeout = c.opts.ConnectTimeout
	c.bridge = &bridge{storeReader: c.reader, leases: leases, maxEntries: o.MaxHolds}
	c.reader = c.bridge
	if c.journal != nil {
		c.journal = journalBridge{c.bridge, c.journal}
	}
	return c, nil
}

// A bridge is a storeReader that adds the plain leases to a store's entries.
type bridge struct {
	storeReader
	leases     *leaseStore
	maxEntries int // per session, in the queues of locks; each renewal must extend all of their leases in time
}

func includesLocks(scope driver.Scope) bool {
	return scope.Space == driver.SpaceLock || scope.Prefix && scope.Space == ""
}

func (b *bridge) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := b.storeReader.List(ctx, scope)
	if err != nil || !includesLocks(scope) || scope.Behind != "" {
		return entries, err
	}
	plain, err := b.plainLeases(ctx, scope)
	if err != nil {
		return nil, err
	}
	return append(plain, entries...), nil
}

// plainLeases returns the plain leases in scope. Like a store's List, it retries briefly.
func (b *bridge) plainLeases(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if !scope.Prefix {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, b.leases.timeout, errNoLeaseReply)
		defer cancel()
	}
	entries, err := b.leases.List(ctx, scope)
	for start, backoff := time.Now(), (retry.Backoff{}); err != nil; entries, err = b.leases.List(ctx, scope) {
		if isPermanent(err) || time.Since(start) > b.leases.timeout || retry.Sleep(ctx, backoff.Next()) != nil {
			if errors.Is(context.Cause(ctx), errNoLeaseReply) && errors.Is(err, context.DeadlineExceeded) {
				err = errNoLeaseReply // the caller's context is not done
			}
			return nil, err
		}
	}
	entries = slices.DeleteFunc(entries, func(e driver.Entry) bool { return strings.HasPrefix(e.ID, driver.JointLeasePrefix) })
	for i := range entries {
		entries[i].Plain = true
	}
	return entries, nil
}

var errNoLeaseReply = errors.New("no reply to the request to read the lock's lease")

// plainHolder returns the plain lease of a lock, or nil.
func (b *bridge) plainHolder(ctx context.Context, q driver.Queue) (*driver.Entry, error) {
	entries, err := b.plainLeases(ctx, driver.Scope{Space: q.Space, Name: q.Name})
	if len(entries) == 0 {
		return nil, err
	}
	return &entries[0], nil
}

// awaitRelease blocks until a plain lease may have ended. Other libraries don't announce releases, so it always polls.
func (b *bridge) awaitRelease(ctx context.Context, lease driver.Entry) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var released <-chan struct{}
	if watcher := b.leases.leaser.watcher; watcher != nil {
		giveUp := time.AfterFunc(b.leases.timeout, cancel) // the caller starts over
		if c, err := watcher.Releases(ctx, lease.Queue.Name); err == nil {
			released = c
		}
		if !giveUp.Stop() {
			return nil
		}
	}
	for backoff := (retry.Backoff{Initial: b.leases.interval / 32, Max: b.leases.interval}); ; {
		holder, err := b.plainHolder(ctx, lease.Queue)
		if holder == nil || holder.ID != lease.ID {
			return err
		}
		select {
		case <-released:
			return nil
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// release removes a plain lease.
func (b *bridge) release(ctx context.Context, lease driver.Entry) error {
	ctx, cancel := context.WithTimeout(ctx, b.leases.timeout)
	defer cancel()
	stored, err := b.leases.leaseOf(ctx, lease.Queue.Name, lease.ID, lease.Token)
	if err != nil {
		return err
	}
	return b.leases.release(ctx, stored)
}

// awaitEntry blocks until an entry that List returned changes or is removed. It may return early.
func (s *session) awaitEntry(ctx context.Context, e driver.Entry) error {
	if e.Plain {
		return s.client.bridge.awaitRelease(ctx, e)
	}
	return s.queues.Await(ctx, e)
}

// removeEntry removes an entry that List returned.
func (s *session) removeEntry(ctx context.Context, e driver.Entry) error {
	if e.Plain {
		return s.client.bridge.release(ctx, e)
	}
	if detacher := s.client.store.detacher; detacher != nil && hasNoSession(e) { // its session would otherwise remain
		return detacher.Remove(ctx, e)
	}
	return s.drv.Leave(ctx, e)
}

// queueOrder returns the sort key of an entry. A plain lease is first, even if it has a larger token than the waiters.
func queueOrder(token uint64, plain bool) uint64 {
	if plain {
		return 0
	}
	return token
}
