package etcd

import (
	"fmt"
	"path"
	"strconv"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A range read in etcd scans every key that has existed since the last compaction, including deleted ones. A session
// that locks and unlocks repeatedly would be slowed down more and more by its own deleted keys. So its entry IDs
// increase, and its reads skip the range of IDs that it has already deleted.

// entryNames generates a session's entry IDs, and tracks which of the entries may still exist. An ID has a sequence
// number besides the lease ID, so that a predecessor that rejoins the queue is distinguishable from its earlier entry.
type entryNames struct {
	lease clientv3.LeaseID

	mu      sync.Mutex
	last    uint64
	present map[string]presentEntries // by queue prefix
	ids     map[string]struct{}       // IDs of all entries that may exist
}

// presentEntries summarizes a session's entries in one queue, including those whose creation is in flight.
type presentEntries struct {
	count int
	first uint64 // no entry with a lower sequence number exists
}

// next returns a new entry ID, and the lowest sequence number that the session may still have in the queue.
func (n *entryNames) next(prefix string) (id string, first uint64) { return n.nextMarked(prefix, "") }

// nextMarked is like next, but appends mark to the ID.
func (n *entryNames) nextMarked(prefix, mark string) (id string, first uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.last++
	p := n.present[prefix]
	if p.count == 0 {
		p.first = n.last
	}
	p.count++
	n.present[prefix] = p
	id = n.id(n.last) + mark
	n.ids[id] = struct{}{}
	return id, p.first
}

// first returns the lowest sequence number that the session may have in a queue.
func (n *entryNames) first(prefix string) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p, ok := n.present[prefix]; ok {
		return p.first
	}
	return n.last + 1
}

// markRemoved records that an entry does not exist and never will. It is idempotent, and ignores entries of other
// sessions.
func (n *entryNames) markRemoved(prefix, id string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, ok := n.ids[id]; !ok {
		return
	}
	delete(n.ids, id)
	p := n.present[prefix]
	p.count--
	if p.count == 0 {
		delete(n.present, prefix)
		return
	}
	n.present[prefix] = p
}

// isRemoved reports whether key belongs to one of the session's entries that is known to be removed.
func (n *entryNames) isRemoved(key string) bool {
	id := path.Base(key)
	n.mu.Lock()
	defer n.mu.Unlock()
	_, present := n.ids[id]
	return !present && strings.HasPrefix(id, sessionID(n.lease)+"-")
}

// id formats an entry ID. The sequence number is prefixed with its length, so that IDs sort numerically.
func (n *entryNames) id(number uint64) string {
	digits := strconv.FormatUint(number, 16)
	return fmt.Sprintf("%x-%x%s", int64(n.lease), len(digits), digits)
}

// readOps returns the operations that read a queue, skipping the session's entries with numbers below first.
func (n *entryNames) readOps(prefix string, first uint64) []clientv3.Op {
	limit := clientv3.WithLimit(readLimit)
	return []clientv3.Op{
		clientv3.OpGet(prefix, clientv3.WithRange(fmt.Sprintf("%s%x-", prefix, int64(n.lease))), limit),
		clientv3.OpGet(prefix+n.id(first), clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), limit),
	}
}
