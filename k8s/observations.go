package k8s

import (
	"maps"
	"sync"
	"time"
)

const (
	minPruneSize = 1000        // size at which stale observations are first pruned
	staleAfter   = time.Minute // after this long without a read, in addition to the TTL
)

// observations caches the Leases that were held when last read, and records how long each has been unchanged by this
// process's monotonic clock. That is the only way to detect expiry. An outdated observation is harmless, because every
// write names the version that it replaces.
type observations struct {
	mu      sync.Mutex
	byName  map[string]observation // by Lease name
	pruneAt int                    // size at which stale observations are next pruned
}

type observation struct {
	lease
	first, last time.Time
}

// left returns how much longer the holder may rely on the Lease.
func (o observation) left() time.Duration {
	if o.id() == "" {
		return 0
	}
	return o.ttl() - time.Since(o.first)
}

// observe records l. It must be called after l was received, so that the time is counted from after the write.
func (o *observations) observe(l lease) observation {
	l.ManagedFields = nil // large, and the server keeps them if a write omits them
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	seen := observation{l, now, now}
	if l.id() == "" {
		delete(o.byName, l.Name)
		return seen
	}
	if before := o.byName[l.Name]; before.ResourceVersion == l.ResourceVersion && before.id() == l.id() {
		seen.first = before.first
	}
	if len(o.byName) >= o.pruneAt {
		maps.DeleteFunc(o.byName, func(_ string, other observation) bool { return now.Sub(other.last)-staleAfter > other.ttl() })
		o.pruneAt = max(minPruneSize, 2*len(o.byName))
	}
	o.byName[l.Name] = seen
	return seen
}

// get returns the latest observation of a lock. If there is none, it assumes that the lock has no Lease.
func (o *observations) get(name string) observation {
	key := LeaseName(name)
	o.mu.Lock()
	seen, ok := o.byName[key]
	o.mu.Unlock()
	if !ok {
		return observation{lease: newLease(name)}
	}
	return seen
}
