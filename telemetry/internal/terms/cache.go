package terms

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/lockctl/lockctl/recipes"
)

// A Cache memoizes values for a small set of keys. Reads are lock-free. The zero value is ready to use.
type Cache[K comparable, V any] struct {
	values atomic.Pointer[map[K]V] // copied on write
	mu     sync.Mutex              // serializes writers
}

// Get returns the value for key, calling create if it is not cached yet.
func (c *Cache[K, V]) Get(key K, create func(K) V) V {
	if values := c.values.Load(); values != nil {
		if v, ok := (*values)[key]; ok {
			return v
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	values := map[K]V{}
	if old := c.values.Load(); old != nil {
		if v, ok := (*old)[key]; ok {
			return v
		}
		values = maps.Clone(*old)
	}
	v := create(key)
	values[key] = v
	c.values.Store(&values)
	return v
}

// Owners caches the text of the most recently formatted owner. A client has only one owner, or a few.
type Owners struct{ last atomic.Pointer[ownerText] }

type ownerText struct {
	owner recipes.Owner
	text  string
}

// Text returns owner.String().
func (o *Owners) Text(owner recipes.Owner) string {
	if last := o.last.Load(); last != nil && last.owner == owner {
		return last.text
	}
	entry := &ownerText{owner, owner.String()}
	o.last.Store(entry)
	return entry.text
}
