package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// cleanTimeout bounds the requests for one batch of keys. No caller waits for them, so Options.Timeout does not apply.
	cleanTimeout = 10 * time.Second
	// cleanConcurrency is the number of changed keys that the cleaner reads concurrently.
	cleanConcurrency = 8
	// maxCleanBackoff is the longest delay after a failed batch.
	maxCleanBackoff = 10 * time.Second
	// maxRecheckDelay caps the growing interval between attempts to delete one key.
	maxRecheckDelay = 10 * time.Minute
)

// A cleaner deletes the records of idle and evicted keys once their budgets are full again.
//
// A record that nobody writes becomes pristine at a predictable time, measured on the monotonic clock from the moment
// when it was received. The cleaner therefore keeps only the record's version, and deletes that version without reading
// it. It works on one batch at a time, so that a backlog cannot crowd out decisions.
type cleaner struct {
	l *Limiter

	mu        sync.Mutex // acquired after bucket.mu, and before Limiter.mu
	byKey     map[string]*timed[*idleKey]
	byDue     timeHeap[*idleKey]
	running   bool
	reporting bool  // reportUsage is running
	err       error // why the last batch failed
}

// An idleKey is a key whose record awaits deletion. It is immutable.
type idleKey struct {
	key     string // see replica.storedKey
	ref     recipes.SnapshotRef
	version uint64        // 0 if the record must be read first
	config  Config        // the configuration from which the due time was computed
	delay   time.Duration // the minimum interval before this attempt; 0 for the first
}

// add schedules the deletion of a version that was received at the given moment.
func (c *cleaner) add(key string, snap recipes.Snapshot[record], received int64) {
	if k, due := c.plan(key, snap, received); k != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.put(k, due)
	}
}

// addUnknown schedules the deletion of a record that may or may not exist.
func (c *cleaner) addUnknown(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(&idleKey{key: key}, c.l.now()+int64(idleTimeout))
}

// plan returns the moment at which a version can be deleted. It returns nil if there is nothing to delete.
func (c *cleaner) plan(key string, snap recipes.Snapshot[record], received int64) (k *idleKey, due int64) {
	if snap.Version == 0 || snap.Value.Own {
		return nil, 0
	}
	s := snap.Value.clone()
	c.l.inherit(s)
	k = &idleKey{key: key, ref: snap.Ref(), version: snap.Version, config: s.Config}
	return k, received + int64(s.timeUntilPristine()+minPristineTime)
}

// put adds or replaces a key, and starts the run goroutine unless it is already running. c.mu must be held.
func (c *cleaner) put(k *idleKey, due int64) {
	if e := c.byKey[k.key]; e != nil {
		e.value = k
		c.byDue.move(e, due)
		return
	}
	if !c.running {
		c.byKey, c.byDue = map[string]*timed[*idleKey]{}, nil
		c.running = c.l.tasks.GoPooled(c.run)
	}
	c.byKey[k.key] = c.byDue.add(k, due)
	if !c.reporting && c.usageLocked().NearlyFull() {
		c.reporting = c.l.tasks.GoPooled(c.reportUsage)
	}
}

func (c *cleaner) usageLocked() recipes.Usage {
	return recipes.Usage{Used: len(c.byKey), Limit: c.l.opts.MaxIdleKeys, Unit: "idle keys"}
}

// reportUsage returns when there is room again, or the limiter is closed.
func (c *cleaner) reportUsage() {
	c.l.client.ReportUsage(c.l.ctx, "limiters/"+c.l.name, func() recipes.Usage {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.usageLocked()
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reporting = false
}

// settle replaces old with next, or removes it if next is nil. It does nothing if a bucket has replaced old.
func (c *cleaner) settle(old, next *idleKey, due int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e := c.byKey[old.key]; {
	case e == nil || e.value != old:
	case next != nil:
		c.put(next, due)
	default:
		delete(c.byKey, old.key)
		c.byDue.remove(e)
	}
}

// has reports whether a key awaits deletion.
func (c *cleaner) has(key string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byKey[key] != nil
}

// checkRoom returns an error if no further key may be stored.
func (c *cleaner) checkRoom() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	limit := c.l.opts.MaxIdleKeys
	if len(c.byKey) < limit {
		return nil
	}
	remedy := "use fewer distinct keys or a limit that refills sooner, or raise Options.MaxIdleKeys"
	if c.err != nil {
		remedy = "deleting them failed: " + c.err.Error() // not wrapped: it is not the caller's failure
	}
	err := fmt.Errorf("%w: %d idle keys are stored, and the limit is %d; %s", recipes.ErrFull, len(c.byKey), limit, remedy)
	if c.l.opts.OnUnavailable == FailOpen {
		return errdetail.Errorf(recipes.ErrUnavailable, "%w", err)
	}
	return err
}

// run deletes keys as they become due, until none are left or the limiter or its client is closed.
func (c *cleaner) run() {
	var err error
	var backoff time.Duration
	for wait := maintenanceInterval; retry.Sleep(c.l.ctx, wait) == nil; {
		batch, more := c.nextBatch(err)
		if !more {
			return
		}
		wait = maintenanceInterval
		if len(batch) == 0 {
			continue
		}
		if err = c.clean(batch); err != nil {
			backoff = min(max(2*backoff, maintenanceInterval), maxCleanBackoff)
			wait = jitter(backoff)
		} else {
			backoff = 0
			if len(batch) == driver.MaxBatch {
				wait = 0
			}
		}
	}
}

// nextBatch records the result of the last batch, and returns keys that are due. They stay scheduled, in case the
// attempt fails. If more is false, the run goroutine must exit.
func (c *cleaner) nextBatch(last error) (batch []*idleKey, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = last
	if len(c.byDue) == 0 || errors.Is(last, recipes.ErrClosed) {
		c.byKey, c.byDue, c.running, c.err = nil, nil, false, nil
		return nil, false
	}
	for now := c.l.now(); len(batch) < driver.MaxBatch && c.byDue[0].at <= now; {
		e := c.byDue[0]
		c.byDue.move(e, now+int64(idleTimeout))
		if b := c.l.loadedBucket(e.value.key); b == nil || !b.active.Load() {
			batch = append(batch, e.value)
		}
	}
	return batch, true
}

// clean deletes a batch of keys, and reschedules those whose record or configuration has changed.
func (c *cleaner) clean(batch []*idleKey) error {
	l := c.l
	ctx, cancel := context.WithTimeout(l.ctx, cleanTimeout)
	defer cancel()
	if !l.hasRecentConfig() { // a lower rate would postpone the deletions
		if err := l.refreshConfig(ctx); err != nil {
			return err
		}
	}
	base, refs := l.base.view.Load(), make([]recipes.SnapshotRef, len(batch))
	for i, k := range batch {
		if !base.known || k.config == base.config {
			refs[i] = k.ref
		}
	}
	deleted, err := l.client.DeleteSnapshots(ctx, refs)
	var changed []*idleKey
	for i, k := range batch {
		if !deleted[i] {
			changed = append(changed, k)
			continue
		}
		if b := l.loadedBucket(k.key); b != nil {
			b.syncer.deleted.Store(k.version)
		}
		c.settle(k, nil, 0)
	}
	if err != nil {
		return err
	}
	var once sync.Once
	parallel.Each(changed, cleanConcurrency, func(k *idleKey) {
		if failure := c.recheck(ctx, k); failure != nil {
			once.Do(func() { err = failure })
		}
	})
	return err
}

// recheck reads a key and reschedules it. The last writer normally deletes the key, but may crash or be closed first.
// While other processes keep using the key, the interval between attempts doubles.
func (c *cleaner) recheck(ctx context.Context, old *idleKey) error {
	snap, err := readRecord(ctx, c.l.client, registerName(c.l.name, old.key))
	if err == nil && snap.Version != 0 && snap.Value.excludes(c.l.name) {
		err = errForeign
	}
	if err == nil {
		snap, err = c.l.postponeExpiry(ctx, snap)
	}
	switch {
	case errors.Is(err, errForeign):
		c.settle(old, nil, 0)
		return nil
	case isConflict(err): // the key stays scheduled
		return nil
	case err != nil:
		return err
	}
	now := c.l.now()
	next, due := c.plan(old.key, snap, now)
	if next != nil {
		next.delay = min(max(2*old.delay, idleTimeout), maxRecheckDelay)
		due = max(due, now+int64(next.delay))
	}
	c.settle(old, next, due)
	return nil
}
