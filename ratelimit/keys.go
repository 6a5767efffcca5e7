package ratelimit

import (
	"context"
	"crypto/rand"
	"errors"
	"time"
)

// bucket returns the key's bucket, creating it on first use.
func (l *Limiter) bucket(key string) (*bucket, error) {
	if key == "" {
		return l.base, nil
	}
	if b := l.loadedBucket(key); b != nil {
		return b, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tasks.Closed() {
		return nil, l.errClosed()
	}
	if b := l.loadedBucket(key); b != nil {
		return b, nil
	}
	l.evict()
	b, err := l.newBucket(key)
	if err != nil {
		return nil, err
	}
	l.buckets.Store(key, b)
	l.byLastUse.add(b, l.now())
	return b, nil
}

// loadedBucket returns the bucket of a key other than "", or nil if it is not in memory.
func (l *Limiter) loadedBucket(key string) *bucket {
	if b, ok := l.buckets.Load(key); ok {
		return b.(*bucket)
	}
	return nil
}

func (l *Limiter) newBucket(key string) (*bucket, error) {
	name := registerName(l.name, key)
	r, err := l.newReplica(name)
	if err != nil {
		return nil, err
	}
	b := &bucket{l: l, key: key, name: name}
	b.rounds.b = b
	b.syncer = syncer{b: b, id: rand.Text()[:12], replica: r}
	b.view.Store(&view{config: l.opts.Config})
	return b, nil
}

// allBuckets returns all buckets, starting with l.base.
func (l *Limiter) allBuckets() []*bucket {
	all := []*bucket{l.base}
	l.buckets.Range(func(_, b any) bool {
		all = append(all, b.(*bucket))
		return true
	})
	return all
}

// evict drops the least recently used keys until there is room for another. It skips keys that have waiters, pending
// calls or reserved tokens. l.mu must be held.
//
// Using a key takes no lock, so a key moves to its true position in l.byLastUse only when it reaches the front.
func (l *Limiter) evict() {
	for now := l.now(); len(l.byLastUse) >= l.opts.MaxKeys && l.byLastUse[0].at <= now; {
		first := l.byLastUse[0]
		switch b := first.value; {
		case b.lastUsed() > first.at:
			l.byLastUse.move(first, b.lastUsed())
		case !b.closeIfIdle():
			l.byLastUse.move(first, now+1)
		default:
			l.byLastUse.remove(first)
			l.buckets.Delete(b.key)
			if b.active.Load() {
				l.tasks.GoPooled(b.releaseEvicted)
			}
		}
	}
}

// errEvicted means that the key was evicted, so the caller must retry with a new bucket.
var errEvicted = errors.New("the key was evicted")

// errClosed returns the error for a call on a closed bucket.
func (b *bucket) errClosed() error {
	if b.l.ctx.Err() == nil {
		return errEvicted
	}
	return b.l.errClosed()
}

// lastUsed returns the moment at which the bucket was last used.
func (b *bucket) lastUsed() int64 { return max(b.tokens.spentAt.Load(), b.requestedAt.Load()) }

// closeIfIdle closes the bucket unless it has waiters, pending calls or reserved tokens, and reports whether it did.
// The caller may hold l.mu, which is normally acquired after b.mu, so closeIfIdle avoids a deadlock by treating a
// locked bucket as busy.
func (b *bucket) closeIfIdle() bool {
	if !b.mu.TryLock() {
		return false
	}
	defer b.mu.Unlock()
	if len(b.waiters) > 0 || len(b.calls) > 0 || b.tokens.hasReserved() {
		return false
	}
	b.closeLocked()
	return true
}

// close prevents further rounds and fails all waiters and pending calls.
func (b *bucket) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closeLocked()
}

func (b *bucket) closeLocked() {
	b.closed = true
	b.rounds.stop()
	for _, r := range b.waiters {
		r.finish(b.errClosed())
	}
	for _, c := range b.calls {
		c.finish(Decision{}, b.errClosed())
	}
	b.waiters, b.calls = nil, nil
	b.tokens.hasWaiters.Store(false)
}

// releaseEvicted waits for a closed bucket's last round, returns its remaining tokens, and passes its record to the
// cleaner.
func (b *bucket) releaseEvicted() {
	if r := b.rounds.running.Load(); r != nil {
		<-r.done
	}
	if b.hasLease() || b.hasUnreported() {
		_ = b.releaseAll(b.l.ctx, b.l.opts.Timeout) // on failure, the tokens expire with the lease
	}
	b.scheduleDeletion()
}

// hasLease reports whether the process may have tokens to return.
func (b *bucket) hasLease() bool { return b.syncer.outstanding.Load() || b.tokens.free.Load() > 0 }

// hasUnreported reports whether refusals are missing from the record's counter and can currently be written.
func (b *bucket) hasUnreported() bool {
	return b.denied.Load()+b.shadowDenied.Load() > 0 && !b.rounds.storeDown.Load() && b.rounds.permErr.Load() == nil
}

// releaseAll returns the lease and writes the counters. The bucket must be closed and have no running round.
func (b *bucket) releaseAll(ctx context.Context, timeout time.Duration) error {
	return b.syncer.run(ctx, releaseLease, patience{timeout: timeout})
}
