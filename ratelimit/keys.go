package ratelimit

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
)

// bucket is the bucket of a key, which is made when the key is used first.
func (l *Limiter) bucket(key string) (*bucket, error) {
	if key == "" {
		return l.base, nil
	}
	if b, ok := l.buckets.Load(key); ok {
		return b.(*bucket), nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, l.errClosed()
	}
	if b, ok := l.buckets.Load(key); ok {
		return b.(*bucket), nil
	}
	if l.count >= l.opts.MaxKeys {
		l.forget()
	}
	b, err := l.newBucket(key)
	if err != nil {
		return nil, err
	}
	l.buckets.Store(key, b)
	l.count++
	return b, nil
}

func (l *Limiter) newBucket(key string) (*bucket, error) {
	name := registerName(l.name, key)
	reg, err := register(l.client, name)
	if err != nil {
		return nil, err
	}
	b := &bucket{l: l, key: key, name: name}
	b.rounds.b = b
	b.syncer = syncer{b: b, id: rand.Text()[:12], replica: replica{l: l, reg: reg}}
	b.view.Store(&view{config: l.opts.Config})
	return b, nil
}

// all are the buckets.
func (l *Limiter) all() []*bucket {
	all := []*bucket{l.base}
	l.buckets.Range(func(_, b any) bool {
		all = append(all, b.(*bucket))
		return true
	})
	return all
}

// forget forgets the keys that were not used for longest: a sixteenth of them at a time,
// as it has to look at all. Keys that someone waits for, or has reserved tokens of, stay.
// Called with the mutex.
func (l *Limiter) forget() {
	all := l.all()[1:]
	slices.SortFunc(all, func(a, b *bucket) int { return int(min(max(a.used()-b.used(), -1), 1)) })
	most := max(len(all)/16, 1)
	for _, b := range all {
		if !b.endIfUnused() {
			continue
		}
		l.buckets.Delete(b.key)
		l.count--
		l.launch(b.retire)
		if most--; most == 0 {
			return
		}
	}
}

// errForgotten says that a key was forgotten, and that its bucket has to be made anew.
var errForgotten = errors.New("the key was evicted")

// errEnded is the error for callers of a bucket that has ended.
func (b *bucket) errEnded() error {
	if b.l.ctx.Err() == nil {
		return errForgotten
	}
	return b.l.errClosed()
}

// used is when the bucket was used last.
func (b *bucket) used() int64 { return max(b.tokens.spentAt.Load(), b.asked.Load()) }

// endIfUnused ends a bucket in which nobody waits or has reserved anything, and reports whether it
// did. It may be called with the limiter's mutex, which who has the bucket's may wait for: so a
// bucket that is just being used stays.
func (b *bucket) endIfUnused() bool {
	if !b.mu.TryLock() {
		return false
	}
	defer b.mu.Unlock()
	if len(b.line) > 0 || len(b.calls) > 0 || b.tokens.holding() {
		return false
	}
	b.endLocked()
	return true
}

// end is for Close: nothing begins any more, and all that waits ends.
func (b *bucket) end() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.endLocked()
}

func (b *bucket) endLocked() {
	b.ended = true
	b.rounds.stop()
	for _, r := range b.line {
		r.finish(b.errEnded())
	}
	for _, c := range b.calls {
		c.finish(Decision{}, b.errEnded())
	}
	b.line, b.calls = nil, nil
	b.tokens.inLine.Store(false)
}

// retire gives back what is left in a bucket that has ended, after its last round.
func (b *bucket) retire() {
	if r := b.rounds.running.Load(); r != nil {
		<-r.done
	}
	if b.holds() || b.unreported() {
		_ = b.giveAllBack(b.l.ctx) // otherwise it is void when its lease is over
	}
}

// holds reports whether there may be tokens to give back.
func (b *bucket) holds() bool { return b.syncer.outstanding.Load() || b.tokens.free.Load() > 0 }

// unreported reports whether refusals are missing from the record's counter, and could be written.
func (b *bucket) unreported() bool {
	return b.denied.Load() > 0 && !b.rounds.away.Load() && b.rounds.failed.Load() == nil
}

// giveAllBack is for when no round runs, and none begins any more.
func (b *bucket) giveAllBack(ctx context.Context) error {
	if b.holds() {
		return b.syncer.round(ctx, giveBack, b.l.opts.Timeout)
	}
	_ = b.syncer.round(ctx, giveBack, b.l.opts.Timeout) // only counters are lost
	return nil
}
