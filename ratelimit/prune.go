package ratelimit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

const (
	// pruneConcurrency is the number of keys that Prune removes concurrently.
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
// that crashed, were closed or evicted the key. A deleted key is recreated on its next use. Deleting a key
// never adds tokens, unless the burst is increased at the same moment.
//
// Idle time is measured between the last writer's clock and this process's clock. If they differ by more than
// unused, a key may be deleted early, which refills its budget once.
//
// Prune costs one read and one listing of all keys, plus a read and a write per deleted key. It returns a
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
	r, err := openRegister(c, name)
	if err != nil {
		return 0, err
	}
	base, err := r.Snapshot(ctx)
	if err = checkRecord(base, err); err != nil {
		return 0, fmt.Errorf("limiter %q: prune: %w", name, err)
	}
	keys, err := c.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}, Prefix: name + "/"})
	if err != nil {
		return 0, fmt.Errorf("limiter %q: prune: %w", name, err)
	}
	p := pruner{client: c, name: name, base: base.Value.Config, unused: unused}
	p.ctx, p.fail = context.WithCancelCause(ctx)
	defer p.fail(nil)
	sem := make(chan struct{}, pruneConcurrency)
	var wg sync.WaitGroup
	for _, key := range keys {
		if !p.isCandidate(key.State) || p.ctx.Err() != nil {
			continue
		}
		sem <- struct{}{}
		wg.Go(func() {
			p.remove(key.Name)
			<-sem
		})
	}
	wg.Wait()
	if err := context.Cause(p.ctx); err != nil {
		return p.removed, fmt.Errorf("limiter %q: prune: %w", name, err)
	}
	return p.removed, nil
}

// A pruner holds the state of one call to Prune.
type pruner struct {
	client *recipes.Client
	name   string
	base   Config // the limiter's configuration; zero if none is stored
	unused time.Duration
	ctx    context.Context // canceled by the first failed removal
	fail   context.CancelCauseFunc

	mu      sync.Mutex
	removed int
}

// isCandidate reports whether a key's listed state is prunable.
func (p *pruner) isCandidate(state recipes.State) bool {
	stored, ok := state.(recipes.LimiterState)
	if !ok {
		return false
	}
	var s record
	return json.Unmarshal(stored.Record, &s) == nil && p.prunable(&s, stored.At)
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

// remove rereads a key, and deletes it if it is still prunable.
func (p *pruner) remove(name string) {
	err := func() error {
		r, err := openRegister(p.client, name)
		if err != nil {
			return err
		}
		snap, err := r.Snapshot(p.ctx)
		if err != nil {
			return err
		}
		if s := snap.Value.clone(); snap.Version == 0 || !p.prunable(s, snap.At) {
			return nil
		}
		if err := snap.Delete(p.ctx); err != nil {
			return err
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.removed++
		return nil
	}()
	if err != nil && (!errors.Is(err, recipes.ErrConflict) || errors.Is(err, recipes.ErrUnavailable)) {
		p.fail(err)
	}
}
