package recipes

import (
	"context"
	"runtime"
	"sync"
	"weak"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// A onceRegistry holds a client's onceStores, so that a program that calls NewOnce for each operation still shares one. The
// pointers are weak, because such a program may use any number of names. A store with background work stays reachable from
// its goroutines.
type onceRegistry struct {
	sweepWarnings throttle.Cooldown

	mu     sync.Mutex
	stores map[onceConfig]weak.Pointer[onceStore]
}

// oncesOf returns the client's registry. The field has an interface type so that Client does not reach the stores'
// registers; see registerRef.
func oncesOf(c *Client) *onceRegistry { return c.onces.(*onceRegistry) }

// store returns the store for a name and options, and creates it if there is none.
func (r *onceRegistry) store(c *Client, config onceConfig) *onceStore {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.stores[config].Value(); s != nil {
		return s
	}
	s := newOnceStore(c, config)
	if r.stores == nil {
		r.stores = map[onceConfig]weak.Pointer[onceStore]{}
	}
	r.stores[config] = weak.Make(s)
	runtime.AddCleanup(s, r.prune, config)
	return s
}

// prune removes the pointer to a store that has been garbage collected.
func (r *onceRegistry) prune(config onceConfig) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stores[config].Value() == nil {
		delete(r.stores, config)
	}
}

// removed makes the next new key of a Once list it again.
func (r *onceRegistry) removed(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for config, pointer := range r.stores {
		if s := pointer.Value(); s != nil && config.name == name {
			s.sweeper.announced.Store(nil)
		}
	}
}

// close finishes the background work of all stores.
func (r *onceRegistry) close(ctx context.Context) error {
	var stores []*onceStore
	r.mu.Lock()
	for _, pointer := range r.stores {
		if s := pointer.Value(); s != nil {
			stores = append(stores, s)
		}
	}
	r.mu.Unlock()
	errs := make([]error, len(stores))
	var wg sync.WaitGroup
	for i, s := range stores {
		wg.Go(func() { errs[i] = s.close(ctx) })
	}
	wg.Wait()
	return oneline.Join(errs...)
}
