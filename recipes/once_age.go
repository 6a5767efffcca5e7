package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/internal/hexrange"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

const (
	onceWarningInterval = 10 * time.Minute
	// maxUnsaved is the number of results that can await a retry of their write before new operations are refused.
	maxUnsaved = 100
)

// An agePolicy stores one record per key, and retains it for a fixed time. The first record of a key wins.
type agePolicy struct {
	ledger   *onceLedger // see once_migrate.go
	records  onceRecords
	sweeper  *onceSweeper
	limit    sizeLimit
	warnings throttle.Cooldown

	mu       sync.Mutex
	unsaved  map[string]*unsavedRecord // by key
	retrying int                       // the number of writes that continue in the background
}

// An unsavedRecord is a result that the backend has not confirmed yet.
type unsavedRecord struct {
	onceRecord
	done chan struct{} // closed when the client stops writing it
}

func newAgePolicy(l *onceLedger, records onceRecords) *agePolicy {
	p := &agePolicy{ledger: l, records: records, limit: newSizeLimit(), unsaved: map[string]*unsavedRecord{}}
	p.sweeper = newOnceSweeper(p)
	return p
}

func (p *agePolicy) peek(ctx context.Context, call *onceCall) (*onceRecord, error) {
	call.unlocked = p.ledger.results.cached()
	s, err := p.records.read(ctx, call.key)
	if err != nil || s.Version == 0 || p.records.expired(s, time.Time{}) {
		return nil, err
	}
	return &s.Value, nil
}

// admit checks each place before the places that a result can move to: this process, the ledger, and then the records.
func (p *agePolicy) admit(ctx context.Context, call *onceCall) (*onceRecord, error) {
	p.mu.Lock()
	unsaved, retrying := p.unsaved[call.key], p.retrying
	p.mu.Unlock()
	counted, err := p.lookupLedger(ctx, call)
	if err != nil {
		return nil, err
	}
	switch r, err := p.records.lookup(ctx, call); {
	case err != nil:
		return nil, err
	case counted != nil && call.vacant.Version != 0 && !p.superseded(call.vacant, counted.Value): // the record has the fingerprint
		return &call.vacant.Value, nil
	case r != nil || counted != nil:
		return cmp.Or(r, counted), nil
	case unsaved != nil: // its writer has lost the lock
		return p.save(ctx, call, unsaved.onceRecord)
	case retrying >= maxUnsaved:
		return nil, fmt.Errorf("once %q: %w", p.ledger.name, mapError(fmt.Errorf("%d earlier results have not been recorded yet", retrying)))
	}
	if err = p.reserve(ctx, call); err != nil {
		err = withPrefix(fmt.Sprintf("once %q", p.ledger.name), mapError(err))
	}
	return nil, err
}

// reserve returns ErrFull if there is no room for the caller's record.
func (p *agePolicy) reserve(ctx context.Context, call *onceCall) error {
	if err := p.sweeper.announce(ctx); err != nil {
		return err
	}
	defer p.sweeper.start()
	if call.vacant.Version != 0 {
		return nil
	}
	n, ok, err := p.limit.reserve(ctx, p.ledger.maxKeys, p.count)
	if err != nil || ok {
		return err
	}
	return fmt.Errorf("%w: it has %s, and the limit is %d; retry when older results have expired, or raise OnceOptions.MaxKeys",
		ErrFull, pluralize(n, "result"), p.ledger.maxKeys)
}

// count returns the number of records, or an upper bound if that is well below the limit.
func (p *agePolicy) count(ctx context.Context) (int, error) {
	count, limit := p.records.counter(ctx), p.ledger.maxKeys
	nearlyFull := limit - limit/10
	if n, err := hexrange.UpperBound(limit, count); err != nil || n < nearlyFull {
		return n, err
	}
	n, err := count("", limit)
	if err == nil && n >= limit && p.sweeper.forced.Allow(time.Second) {
		if _, err = p.sweeper.step(ctx, true); err == nil {
			n, err = count("", limit)
		}
	}
	if err == nil && n >= nearlyFull && p.warnings.Allow(onceWarningInterval) {
		p.ledger.client.Warn(ctx, fmt.Errorf("once %q has %s, and refuses new keys at %d; raise OnceOptions.MaxKeys or lower Retention",
			p.ledger.name, pluralize(n, "result"), limit))
	}
	return n, err
}

// record continues in the background after an error, and keeps the key's lock until then. Giving up would let the next
// caller repeat the operation.
func (p *agePolicy) record(ctx context.Context, call *onceCall, r onceRecord) (*onceRecord, error) {
	forget := p.track(r)
	kept, err := p.save(ctx, call, r)
	if err == nil {
		forget()
		return kept, nil
	}
	client, entry := p.ledger.client, call.hold.detach()
	if !client.spawn(func() { // Close interrupts it
		p.retrySave(client.ctx, call, r)
		if forget(); entry != nil {
			_ = entry.remove(false) // retries until the session ends
		}
	}) {
		forget()
	}
	return nil, fmt.Errorf("the operation has run, but its result is not recorded yet: %w", err)
}

// track adds r to the unsaved records until forget is called.
func (p *agePolicy) track(r onceRecord) (forget func()) {
	u := &unsavedRecord{r, make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unsaved[r.Key] = u
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if close(u.done); p.unsaved[r.Key] == u {
			delete(p.unsaved, r.Key)
		}
	}
}

// retrySave calls save until it succeeds, the stored data is malformed, or ctx is done.
func (p *agePolicy) retrySave(ctx context.Context, call *onceCall, r onceRecord) {
	count := func(delta int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.retrying += delta
	}
	count(1)
	defer count(-1)
	for backoff := (retry.Backoff{}); ctx.Err() == nil; backoff.Wait(ctx) {
		if _, err := p.save(ctx, call, r); err == nil || errors.Is(err, ErrConflict) {
			return
		}
	}
}

// save stores r unless the key already has a result, and returns the key's record.
func (p *agePolicy) save(ctx context.Context, call *onceCall, r onceRecord) (*onceRecord, error) {
	defer p.sweeper.start() // the operation may have outlasted the sweeper
	if call.locked.Version != 0 {
		return p.saveToBoth(ctx, call, r)
	}
	return p.records.create(ctx, call.vacant, r)
}

func (p *agePolicy) close(ctx context.Context) error {
	p.mu.Lock()
	unsaved := maps.Clone(p.unsaved)
	p.mu.Unlock()
	lost, example := 0, ""
	for key, u := range unsaved {
		select {
		case <-u.done:
		case <-ctx.Done():
			lost, example = lost+1, key
		}
	}
	if p.sweeper.stop(ctx); lost > 0 {
		return fmt.Errorf("once %q: %s may not have been recorded, so keys such as %q can run again: %w",
			p.ledger.name, pluralize(lost, "result"), example, ctx.Err())
	}
	return nil
}
