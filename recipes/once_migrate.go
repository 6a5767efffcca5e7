package recipes

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
)

// This file lets an agePolicy take over from retention by count, and run alongside processes that still use it. Older
// versions know only the ledger, so while its results register exists:
//
//   - Lookups read the ledger too, and new results are also written to it.
//   - Its results are imported as records: before this client's first operation, before it evicts them, and by each pass
//     of the sweeper.
//   - The records of its keys are not deleted, because they would be imported again.
//
// The sweeper deletes the register once it has no unexpired imported result. Only retention by count recreates it.

// lookupLedger returns the key's result in the ledger, or nil. It sets call.locked.
func (p *agePolicy) lookupLedger(ctx context.Context, call *onceCall) (_ *onceRecord, err error) {
	if cache := &p.ledger.results; call.found.noLedger {
		call.locked = cache.remember(cache.register.Empty())
		return nil, nil //nolint:nilnil // a missing result is not an error
	}
	call.locked, err = p.ledger.results.current(ctx)
	if err != nil || call.locked.Version == 0 {
		return nil, err
	}
	value, found, err := p.ledger.lookup(ctx, call)
	if !found {
		return nil, err
	}
	return &onceRecord{Value: value}, nil
}

// saveToBoth stores r as a record and in the ledger. The record normally goes first, because an import would lack the
// fingerprint. After the loss of the lock, the ledger decides, because another process may have recorded a result there.
func (p *agePolicy) saveToBoth(ctx context.Context, call *onceCall, r onceRecord) (*onceRecord, error) {
	if !call.hold.live() {
		value, found, _, err := p.ledger.peek(ctx, call.key)
		if err != nil {
			return nil, err
		}
		if found {
			r = onceRecord{Key: r.Key, Value: value, Imported: true}
		}
	}
	kept, err := p.records.create(ctx, call.vacant, r)
	if err == nil && kept.Problem == "" && !kept.Imported {
		_, err = p.ledger.record(ctx, call, kept.Value)
	}
	return kept, err
}

func (p *agePolicy) replace(ctx context.Context, old *onceView, added, next onceResults) error {
	if old.Version == 0 { // the migration has just ended
		_, err := p.importResults(ctx, added, byClientClocks)
		return err
	}
	if _, err := p.importResults(ctx, old.evicted(added, next), byClientClocks); err != nil {
		return err
	}
	return p.ledger.results.swap(ctx, old, next)
}

// importOnce imports the results that lookupLedger has read, unless it has done so before.
func (p *agePolicy) importOnce(ctx context.Context) (err error) {
	if !p.imported {
		_, err = p.importResults(ctx, p.ledger.results.cached().Value, byClientClocks)
		p.imported = err == nil
	}
	return err
}

// importResults gives each result a record. It reports whether any of the records was imported and has not expired.
func (p *agePolicy) importResults(ctx context.Context, results onceResults, age recordAge) (recent bool, err error) {
	const concurrency = 16
	var found atomic.Bool
	err = parallel.For(ctx, len(results), concurrency, func(ctx context.Context, i int) error {
		imported, err := p.importResult(ctx, results[i], age)
		if imported {
			found.Store(true)
		}
		if errors.Is(err, ErrConflict) { // a malformed record affects only its key
			return nil
		}
		return err
	})
	return found.Load(), mapError(err)
}

func (p *agePolicy) importResult(ctx context.Context, r onceResult, age recordAge) (recent bool, err error) {
	s, err := p.records.read(ctx, r.Key)
	if err != nil {
		return false, err
	}
	if s.Version != 0 && !p.superseded(s, r) {
		return s.Value.Imported && !p.records.expired(s, age), nil
	}
	_, err = p.records.create(ctx, s, onceRecord{Key: r.Key, Value: r.Value, Imported: true})
	return true, err
}

// superseded reports whether r is from a run after the record s had expired.
func (p *agePolicy) superseded(s Snapshot[onceRecord], r onceResult) bool {
	return p.records.expired(s, byClientClocks) &&
		(r.At >= s.At.Add(s.Value.Retention).Unix() || !bytes.Equal(compactJSON(s.Value.Value), compactJSON(r.Value)))
}

// migrate imports the ledger's results, and deletes its register if no process seems to retain by count anymore.
func (p *agePolicy) migrate(ctx context.Context, age recordAge) error {
	const attempts = 10 // each checks only the results that were added during the previous one
	checked := &onceView{}
	for range attempts {
		view, err := p.ledger.results.current(ctx)
		if err != nil {
			return err
		}
		added := slices.DeleteFunc(slices.Clone(view.Value), func(r onceResult) bool { return checked.byKey[r.Key] != nil })
		if recent, err := p.importResults(ctx, added, age); recent || err != nil {
			return err
		}
		if err := view.Delete(ctx); !errors.Is(err, ErrConflict) {
			return err
		}
		checked = view
	}
	return nil // the next pass tries again
}
