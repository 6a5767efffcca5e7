package recipes

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"weak"

	"github.com/lockctl/lockctl/internal/text/oneline"
)

// A onceRegistry holds a client's ledgers, so that a program that calls NewOnce for each operation still shares a cache
// and batches. The pointers are weak, because such a program may use any number of names. A ledger with pending
// results stays reachable from its goroutines.
type onceRegistry struct {
	mu      sync.Mutex
	ledgers map[onceConfig]weak.Pointer[onceLedger]
	closing bool
}

type onceConfig struct {
	name string
	keep int
}

// ledger returns the ledger for a results register, and creates it if there is none.
func (r *onceRegistry) ledger(results *Register[onceResults], keep int) *onceLedger {
	config := onceConfig{results.name, keep}
	r.mu.Lock()
	defer r.mu.Unlock()
	if l := r.ledgers[config].Value(); l != nil {
		return l
	}
	l := &onceLedger{
		client: results.client, name: results.name, keep: keep, results: onceCache{register: results},
		closing: r.closing, folds: foldQueue{unretired: map[*pendingResult]struct{}{}},
	}
	if r.ledgers == nil {
		r.ledgers = map[onceConfig]weak.Pointer[onceLedger]{}
	}
	r.ledgers[config] = weak.Make(l)
	runtime.AddCleanup(l, r.prune, config)
	return l
}

// prune removes the pointer to a ledger that has been garbage collected.
func (r *onceRegistry) prune(config onceConfig) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ledgers[config].Value() == nil {
		delete(r.ledgers, config)
	}
}

// close folds all pending results, and makes later callers wait for their own folds.
func (r *onceRegistry) close(ctx context.Context) error {
	var ledgers []*onceLedger
	r.mu.Lock()
	r.closing = true
	for _, pointer := range r.ledgers {
		if l := pointer.Value(); l != nil {
			ledgers = append(ledgers, l)
		}
	}
	r.mu.Unlock()
	for _, l := range ledgers {
		l.mu.Lock()
		l.closing = true
		l.mu.Unlock()
		l.expedite() // all ledgers fold concurrently
	}
	var errs error
	for _, l := range ledgers {
		if _, err := l.flush(ctx); err != nil {
			errs = oneline.Join(errs, fmt.Errorf("once %q: recent results remain in the journal, which older versions do not read: %w", l.name, err))
		}
	}
	return errs
}
