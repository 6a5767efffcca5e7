package dynamodb

import (
	"maps"
	"sync"
	"time"
)

const (
	minPruneSize = 1000                // size at which stale observations are first pruned
	staleAfter   = 24 * 30 * time.Hour // after this long without a read
)

// observations records the state of locks that other clients hold, and how long each has been unchanged by this
// process's monotonic clock. DynamoDB has no server clock, so this is the only way to detect an expired lease.
type observations struct {
	mu      sync.Mutex
	byName  map[string]observation // by lock name
	pruneAt int                    // size at which stale observations are next pruned
}

type observation struct {
	owner, version string
	first, last    time.Time
}

// observe records i and returns how much longer its holder may keep the lock. It must be called after the read, so that
// the time is counted from after the holder's write.
func (o *observations) observe(i item) time.Duration {
	now := time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	before, ok := o.byName[i.name]
	if !ok || before.version != i.version || before.owner != i.owner {
		if !ok && len(o.byName) >= o.pruneAt {
			maps.DeleteFunc(o.byName, func(_ string, other observation) bool { return now.Sub(other.last) > staleAfter })
			o.pruneAt = max(minPruneSize, 2*len(o.byName))
		}
		before = observation{i.owner, i.version, now, now}
	}
	before.last = now
	o.byName[i.name] = before
	if i.lease == 0 {
		return maxLease
	}
	return i.lease - now.Sub(before.first)
}

// has reports whether another client was seen holding the lock.
func (o *observations) has(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, ok := o.byName[name]
	return ok
}

// forget drops the observation of a lock.
func (o *observations) forget(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.byName, name)
}
