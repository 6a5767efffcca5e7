package recipes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

const (
	onceWarningInterval = 10 * time.Minute
	// maxUnsaved is the number of results that can await a retry of their write before new operations are refused.
	maxUnsaved = 100
)

// A onceStore looks up and records the results of a Once. It stores one record per key, and the first record of a key wins.
// All of a client's Once values with the same name and options share one.
type onceStore struct {
	onceRecords
	maxKeys  int
	importer onceImporter
	sweeper  *onceSweeper
	warnings throttle.Cooldown

	limit    sizeLimit // also serializes the use of counting
	counting *recordCount

	mu       sync.Mutex
	unsaved  map[string]*unsavedRecord // by key
	retrying int                       // the number of writes that continue in the background
}

// An unsavedRecord is a result that the backend has not confirmed yet.
type unsavedRecord struct {
	onceRecord
	done chan struct{} // closed when the client stops writing it
}

// await reports whether the write has ended by the time that ctx is done.
func (u *unsavedRecord) await(ctx context.Context) bool {
	select {
	case <-u.done:
	case <-ctx.Done():
	}
	select {
	case <-u.done:
		return true
	default:
		return false
	}
}

func newOnceStore(c *Client, config onceConfig) *onceStore {
	p := &onceStore{
		onceRecords: onceRecords{c, config.name, config.retention}, maxKeys: config.maxKeys,
		limit: newSizeLimit(), unsaved: map[string]*unsavedRecord{},
	}
	p.limit.recountAt = nearLimit(p.maxKeys)
	p.sweeper = newOnceSweeper(p)
	return p
}

// peek looks up the key without its lock. Like admit, it returns a nil record if the key has no result.
func (p *onceStore) peek(ctx context.Context, call *onceCall) (*onceRecord, error) {
	s, err := p.read(ctx, call.key)
	if err != nil {
		return nil, err
	}
	// Don't wait for a write: a store that is out of space refuses the lock until the sweep has made room, and a timeline must
	// advance even if all calls are retries.
	p.sweeper.start()
	if s.Version == 0 || p.expired(s, byClientClocks) {
		return nil, nil //nolint:nilnil // a missing record is not an error
	}
	return &s.Value, nil
}

// admit looks up the key under its lock. If it returns neither a record nor an error, the operation may run. It checks this
// process before the records, because a result moves in that direction.
func (p *onceStore) admit(ctx context.Context, call *onceCall) (*onceRecord, error) {
	p.mu.Lock()
	unsaved, retrying := p.unsaved[call.key], p.retrying
	p.mu.Unlock()
	switch r, err := p.lookup(ctx, call); {
	case err != nil:
		return nil, err
	case r != nil:
		return r, nil
	case unsaved != nil: // its writer has lost the lock
		return p.save(ctx, call, unsaved.onceRecord)
	case retrying >= maxUnsaved:
		return nil, fmt.Errorf("once %q: %w", p.name, mapError(fmt.Errorf("%d earlier results have not been recorded yet", retrying)))
	}
	err := p.reserve(ctx, call)
	if err != nil {
		err = withPrefix(fmt.Sprintf("once %q", p.name), mapError(err))
	}
	return nil, err
}

// record is like save, but continues in the background after an error, and keeps the key's lock until then. Giving up would
// let the next caller repeat the operation.
func (p *onceStore) record(ctx context.Context, call *onceCall, r onceRecord) (*onceRecord, error) {
	forget := p.track(r)
	kept, err := p.save(ctx, call, r)
	if err == nil {
		forget()
		return kept, nil
	}
	client, entry := p.client, call.hold.detach()
	if !client.spawn(func() { // Close interrupts it
		p.retrySave(client.ctx, call, r)
		forget()
		if entry != nil {
			_ = entry.remove(false) // retries until the session ends
		}
	}) {
		forget()
	}
	return nil, fmt.Errorf("the operation has run, but its result is not recorded yet: %w", err)
}

// track adds r to the unsaved records until forget is called.
func (p *onceStore) track(r onceRecord) (forget func()) {
	u := &unsavedRecord{r, make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unsaved[r.Key] = u
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		close(u.done)
		if p.unsaved[r.Key] == u {
			delete(p.unsaved, r.Key)
		}
	}
}

// retrySave calls save until it succeeds, the stored data is malformed, or ctx is done.
func (p *onceStore) retrySave(ctx context.Context, call *onceCall, r onceRecord) {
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
func (p *onceStore) save(ctx context.Context, call *onceCall, r onceRecord) (*onceRecord, error) {
	p.sweeper.wrote.Store(true)
	defer p.sweeper.start() // the operation may have outlasted the sweeper
	if p.createAndUnlock(ctx, call, r) {
		return &r, nil
	}
	return p.create(ctx, call.vacant, r)
}

// close finishes the background work, before the client closes.
func (p *onceStore) close(ctx context.Context) error {
	p.mu.Lock()
	unsaved := maps.Clone(p.unsaved)
	p.mu.Unlock()
	lost, example := 0, ""
	for key, u := range unsaved {
		if !u.await(ctx) {
			lost, example = lost+1, key
		}
	}
	p.sweeper.stop(ctx)
	if lost > 0 {
		return fmt.Errorf("once %q: %s may not have been recorded, so keys such as %q can run again: %w",
			p.name, pluralize(lost, "result"), example, ctx.Err())
	}
	return nil
}
