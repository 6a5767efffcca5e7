package recipes

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"weak"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// A onceRegistry holds a client's ledgers, so that a program that calls NewOnce for each operation still shares a cache
// and batches. The pointers are weak, because such a program may use any number of names. A ledger with pending
// results stays reachable from its goroutines.
type onceRegistry struct {
	sweepWarnings throttle.Cooldown

	mu      sync.Mutex
	ledgers map[onceConfig]weak.Pointer[onceLedger]
	closing bool
}

// oncesOf returns the client's registry. The field has an interface type so that Client does not reach the ledger's
// registers; see registerRef.
func oncesOf(c *Client) *onceRegistry { return c.onces.(*onceRegistry) }

// ledger returns the ledger for a name and options, and creates it if there is none.
func (r *onceRegistry) ledger(c *Client, config onceConfig) *onceLedger {
	r.mu.Lock()
	defer r.mu.Unlock()
	if l := r.ledgers[config].Value(); l != nil {
		return l
	}
	results := resultsRegister(c, config.name)
	l := &onceLedger{
		client: c, onceConfig: config, results: onceCache{register: results},
		closing: r.closing, folds: foldQueue{unretired: map[*pendingResult]struct{}{}},
	}
	if records := (onceRecords{c, config.name, config.retention}); config.retention > 0 {
		l.policy = newAgePolicy(l, records)
	} else {
		l.policy = &countPolicy{ledger: l, records: records}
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

// close stores all pending results, and makes later callers wait for their own folds.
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
	errs := make([]error, len(ledgers))
	var wg sync.WaitGroup
	for i, l := range ledgers {
		wg.Go(func() {
			errs[i] = l.policy.close(ctx)
			if _, err := l.flush(ctx); err != nil {
				errs[i] = oneline.Join(errs[i], fmt.Errorf("once %q: recent results remain in the journal, which older versions do not read: %w", l.name, err))
			}
		})
	}
	wg.Wait()
	return oneline.Join(errs...)
}
