package etcd

import (
	"fmt"
	"maps"
	"sync"
)

// An entry's key must never be created twice. A retry, or a copy of the request that arrives late, would
// otherwise bring back an entry that was released or broken: as a ghost that blocks the queue, or at the end of
// the queue under an ID that a predecessor still has in its list of successors.
//
// The entry cannot prove that it existed once it is gone, so each Enter also writes a deduplication key, and is
// conditional on that key's version. The transaction therefore applies at most once, even if the entry is removed.
// A session reuses its keys, and needs one for each concurrent Enter.

// dedupKeys is a session's pool of deduplication keys. It is safe for concurrent use.
type dedupKeys struct {
	prefix string

	mu      sync.Mutex
	created int
	idle    map[string]int64 // versions by key
}

// A dedupKey is a key that no other Enter is using, and its version in etcd: 0 if it does not exist yet.
type dedupKey struct {
	key     string
	version int64
}

func (d *dedupKeys) take() dedupKey {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, version := range d.idle {
		delete(d.idle, key)
		return dedupKey{key, version}
	}
	d.created++
	return dedupKey{key: fmt.Sprintf("%s%d", d.prefix, d.created)}
}

// reuse returns a key to the pool after its transaction has been applied. After any other outcome the key must not be
// reused, because a late request could still change its version.
func (d *dedupKeys) reuse(k dedupKey) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.idle[k.key] = k.version + 1
}

// versions returns the versions of the idle keys.
func (d *dedupKeys) versions() map[string]int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.idle)
}
