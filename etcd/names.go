package etcd

import (
	"fmt"
	"path"
	"strconv"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// To read a range, etcd looks at every key that was there since its last compaction, also at those that are gone.
// A session that locks and unlocks again and again would get slower each time by its own past. So the names of
// its entries grow, and it does not read those of which it has removed all.

// entryNames gives a session's entries their names, and knows from which on they may exist.
type entryNames struct {
	lease clientv3.LeaseID

	mu      sync.Mutex
	last    uint64
	present map[string]presentEntries // by the prefixes of their queues
	ids     map[string]struct{}       // of all of those
}

// presentEntries are those of a session in one queue, also those that are only asked for.
type presentEntries struct {
	count int
	first uint64 // none with a smaller number is there
}

// next returns the ID of a new entry, and the smallest number of those that may be in the queue.
func (n *entryNames) next(prefix string) (id string, first uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.last++
	p := n.present[prefix]
	if p.count == 0 {
		p.first = n.last
	}
	p.count++
	n.present[prefix] = p
	id = n.id(n.last)
	n.ids[id] = struct{}{}
	return id, p.first
}

// gone notes that an entry is not there, and never will be. It is idempotent, and ignores entries of other sessions.
func (n *entryNames) gone(prefix, id string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, ok := n.ids[id]; !ok {
		return
	}
	delete(n.ids, id)
	p := n.present[prefix]
	if p.count--; p.count == 0 {
		delete(n.present, prefix)
		return
	}
	n.present[prefix] = p
}

// removed reports whether the key is that of one of the session's entries, and the entry is known to be gone.
func (n *entryNames) removed(key string) bool {
	id := path.Base(key)
	n.mu.Lock()
	defer n.mu.Unlock()
	_, present := n.ids[id]
	return !present && strings.HasPrefix(id, sessionID(n.lease)+"-")
}

// none reports whether all entries are gone.
func (n *entryNames) none() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.present) == 0
}

// id is the name of an entry. It begins with the number of digits, so that names are in order.
func (n *entryNames) id(number uint64) string {
	digits := strconv.FormatUint(number, 16)
	return fmt.Sprintf("%x-%x%s", int64(n.lease), len(digits), digits)
}

// others are the parts of a transaction that read a queue without the session's entries before the first one.
func (n *entryNames) others(prefix string, first uint64) []clientv3.Op {
	limit := clientv3.WithLimit(readLimit)
	return []clientv3.Op{
		clientv3.OpGet(prefix, clientv3.WithRange(fmt.Sprintf("%s%x-", prefix, int64(n.lease))), limit),
		clientv3.OpGet(prefix+n.id(first), clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), limit),
	}
}
