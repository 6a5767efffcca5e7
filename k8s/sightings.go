package k8s

import (
	"maps"
	"sync"
	"time"
)

const (
	sightingsKept = 1000        // before the old ones are dropped
	oldSighting   = time.Minute // since it was last seen, beyond its TTL
)

// Sightings are the Leases that were held when they were last seen, and since when they have not
// changed, by this process's monotonic clock. That alone tells that one has expired. A sighting
// that is out of date does no harm, because each write names the version that it replaces.
type sightings struct {
	mu   sync.Mutex
	all  map[string]sighting // by the name of the Lease
	most int                 // with so many, the old ones are dropped
}

type sighting struct {
	lease
	first, last time.Time
}

// left is for how long the holder may still count on the Lease.
func (s sighting) left() time.Duration {
	if s.id() == "" {
		return 0
	}
	return s.ttl() - time.Since(s.first)
}

// note records a Lease that has just arrived, so that its time counts from after it was written.
func (s *sightings) note(l lease) sighting {
	l.ManagedFields = nil // large, and the server keeps them if a write has none
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	seen := sighting{l, now, now}
	if l.id() == "" {
		delete(s.all, l.Name)
		return seen
	}
	if before := s.all[l.Name]; before.ResourceVersion == l.ResourceVersion && before.id() == l.id() {
		seen.first = before.first
	}
	if len(s.all) >= s.most {
		maps.DeleteFunc(s.all, func(_ string, other sighting) bool { return now.Sub(other.last)-oldSighting > other.ttl() })
		s.most = max(sightingsKept, 2*len(s.all))
	}
	s.all[l.Name] = seen
	return seen
}

// of is the last sighting of a lock. Without one the best guess is that it has no Lease.
func (s *sightings) of(name string) sighting {
	key := LeaseName(name)
	s.mu.Lock()
	seen, ok := s.all[key]
	s.mu.Unlock()
	if !ok {
		return sighting{lease: absent(name)}
	}
	return seen
}
