package ratelimit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// pruneConcurrency is the number of keys that Prune reads concurrently.
	pruneConcurrency = 16
	// maxElapsed caps the age of a record, to prevent overflow.
	maxElapsed = 100 * 366 * 24 * time.Hour
)

// Prune deletes the stored state of the named limiter's idle keys. A key is idle if its budget has been full for
// at least the duration given by unused, which must not be negative; one hour suits most cases. Prune keeps keys
// that have their own configuration (see [Set]), keys that are used during the call, and values that are not
// rate limiters.
//
// A Limiter normally deletes its own idle keys. Prune removes those left behind by [Take], and by limiters
// that crashed or were closed. On Redis, those keys expire by themselves. A deleted key is recreated on its next use.
// Deleting a key never adds tokens, unless the burst is increased at the same moment.
//
// Idle time is measured between the last writer's clock and this process's clock. If they differ by more than
// unused, a key may be deleted early, which refills its budget once.
//
// Prune costs one read and one listing of all keys, plus a read per deleted key and a write per 100. If
// unused is less than a second, it waits for the rest of that second before it deletes any key. It returns a
// lower bound on the number of deleted keys, even with an error, and is safe to retry. It returns
// [recipes.ErrInvalid] if name or unused is invalid, and [recipes.ErrConflict] if the value stored under name
// is not a rate limiter. It can also return [recipes.ErrUnavailable], [recipes.ErrDenied],
// [recipes.ErrClosed] or the context's error.
func Prune(ctx context.Context, c *recipes.Client, name string, unused time.Duration) (removed int, err error) {
	if unused < 0 {
		return 0, invalid("unused", fmt.Sprintf("is %v; must not be negative", unused))
	}
	if err := checkName(name); err != nil {
		return 0, err
	}
	base, err := readRecord(ctx, c, name)
	if err != nil {
		return 0, fmt.Errorf("limiter %q: prune: %w", name, err)
	}
	keys, err := c.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}, Prefix: name + "/"})
	if err != nil {
		return 0, fmt.Errorf("limiter %q: prune: %w", name, err)
	}
	p := pruner{client: c, name: name, base: base.Value.Config, unused: unused}
	if err := p.removeAll(ctx, slices.DeleteFunc(keys, p.isNeeded)); err != nil {
		return p.removed, fmt.Errorf("limiter %q: prune: %w", name, err)
	}
	return p.removed, nil
}

// A pruner holds the state of one call to Prune.
type pruner struct {
	client  *recipes.Client
	name    string
	base    Config // the limiter's configuration; zero if none is stored
	unused  time.Duration
	removed int
}

// isNeeded reports whether a listed key must be kept.
func (p *pruner) isNeeded(key recipes.Object) bool {
	stored, ok := key.State.(recipes.LimiterState)
	var s record
	return !ok || json.Unmarshal(stored.Record, &s) != nil || !p.prunable(&s, stored.At)
}

// prunable reports whether a record that was last written at the given time has been pristine for at least p.unused. It
// modifies the record.
func (p *pruner) prunable(s *record, written time.Time) bool {
	since := time.Since(written)
	if s.Parent != p.name || s.Own || s.Rate.problem() != "" || since < p.unused {
		return false
	}
	if p.base.Rate != (Rate{}) && p.base != s.Config {
		s.configure(p.base, false)
	}
	to := s.T + int64(min(since-p.unused, maxElapsed))
	s.expire(to)
	s.advance(to)
	return s.pristine()
}

// removeAll deletes the given keys, except those that have changed since they were listed.
func (p *pruner) removeAll(ctx context.Context, keys []recipes.Object) error {
	if len(keys) > 0 && p.unused < minPristineTime {
		if err := retry.Sleep(ctx, minPristineTime-p.unused); err != nil {
			return err
		}
	}
	for batch := range slices.Chunk(keys, driver.MaxBatch) {
		refs, err := p.unchanged(ctx, batch)
		if err != nil {
			return err
		}
		deleted, err := p.client.DeleteSnapshots(ctx, refs)
		for _, ok := range deleted {
			if ok {
				p.removed++
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unchanged reads the given keys, and returns references to those that are still at their listed versions.
func (p *pruner) unchanged(ctx context.Context, keys []recipes.Object) ([]recipes.SnapshotRef, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var mu sync.Mutex
	var refs []recipes.SnapshotRef
	parallel.Each(keys, pruneConcurrency, func(key recipes.Object) {
		listed, _ := key.State.(recipes.LimiterState)
		switch snap, err := readRecord(ctx, p.client, key.Name); {
		case errors.Is(err, errForeign):
		case err != nil:
			fail(err)
		case snap.Version == listed.Version:
			mu.Lock()
			defer mu.Unlock()
			refs = append(refs, snap.Ref())
		}
	})
	return refs, context.Cause(ctx)
}
