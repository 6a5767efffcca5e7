package zk

import (
	"fmt"
	"strings"
	"sync"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Since version 3.6, ZooKeeper ends a session with one transaction that lists the paths of all its ephemeral nodes. The
// leader does not check the size of that transaction. If it exceeds jute.maxbuffer, the followers disconnect and no
// server can load its log again.

// entryOverhead is what an entry adds to that transaction besides its queue's path: the length
// field, a slash, the prefix from newPrefix, and the sequence number.
const entryOverhead = 4 + len("/_c_00000000-0000-0000-0000-000000000000"+lockMarker+"0000000000")

// pathBytes returns the size of a path in that transaction, or 0 for the one entry that the limit leaves room for.
func pathBytes(path string) int {
	if isUsageReport(path) {
		return 0
	}
	return 4 + len(path)
}

var usageReportDir = "/" + driver.SpaceGroup + "/" + driver.Escape(driver.NearlyFullSessions)

func isUsageReport(path string) bool { return strings.Contains(path, usageReportDir) }

// A budget tracks the ephemeral nodes that a connection's session may own. It overestimates: a node counts from before
// it is requested until the server has reported it gone.
type budget struct {
	lib     *gozk.Conn
	clients int // number of clients that share the budget; guarded by userBudgets

	mu       sync.Mutex
	id       int64               // the ZooKeeper session that nodes belong to
	nodes    map[string]*session // by path, with the session that created each
	attempts map[*attempt]int    // reserved bytes; a user's connection may deliver a create in its next session
	used     int                 // bytes of nodes and attempts
}

func newBudget(lib *gozk.Conn) *budget {
	return &budget{lib: lib, nodes: map[string]*session{}, attempts: map[*attempt]int{}}
}

// lock locks the budget, and drops the nodes of a session that has expired.
func (b *budget) lock() {
	b.mu.Lock()
	if id := b.lib.SessionID(); id != b.id {
		for path := range b.nodes {
			b.used -= pathBytes(path)
		}
		b.id, b.nodes = id, map[string]*session{}
	}
}

// reserve reserves space for the node of an attempt, or returns driver.ErrSessionFull.
func (b *budget) reserve(a *attempt, limit int) error {
	size := len(a.dir) + entryOverhead
	if isUsageReport(a.dir) {
		size = 0
	}
	b.lock()
	defer b.mu.Unlock()
	if b.used+size > limit {
		return fmt.Errorf("%w: the session's ZooKeeper paths would total %d bytes in %d entries, and the limit is %d; "+
			"release locks, spread them over more connections, or raise %s (check jute.maxbuffer first)",
			driver.ErrSessionFull, b.used+size, len(b.nodes)+len(b.attempts)+1, limit, sessionBytesParameter)
	}
	b.attempts[a] = size
	b.used += size
	return nil
}

// Budget implements driver.Budgeted.
func (s *session) Budget() (used, limit int) {
	b := s.zk.conn.budget
	b.lock()
	defer b.mu.Unlock()
	return b.used, s.store.opts.MaxSessionBytes
}

// cancel frees the reservation of an attempt that has no node and never will. It is idempotent.
func (b *budget) cancel(a *attempt) {
	b.lock()
	defer b.mu.Unlock()
	b.used -= b.attempts[a]
	delete(b.attempts, a)
}

// commit replaces the reservation of an attempt with the node that it has created for s.
func (b *budget) commit(a *attempt, s *session, path string) {
	b.lock()
	defer b.mu.Unlock()
	b.used -= b.attempts[a]
	delete(b.attempts, a)
	if s.zk.id == b.id {
		b.nodes[path] = s
		b.used += pathBytes(path)
	}
}

// release frees the space of a deleted node. It is idempotent, and ignores other sessions' nodes.
func (b *budget) release(path string) {
	b.lock()
	defer b.mu.Unlock()
	if b.nodes[path] != nil {
		delete(b.nodes, path)
		b.used -= pathBytes(path)
	}
}

// nodesOf returns the paths of the nodes that s has created and that may still exist.
func (b *budget) nodesOf(s *session) (paths []string) {
	b.lock()
	defer b.mu.Unlock()
	for path, creator := range b.nodes {
		if creator == s {
			paths = append(paths, path)
		}
	}
	return paths
}

// userBudgets holds the budget of each user's connection that has an open client. It is package state because all
// clients on a connection share its session, and a gozk.Conn has no place to store the budget.
var userBudgets struct {
	sync.Mutex
	byConn map[*gozk.Conn]*budget
}

// joinBudget returns the budget of a user's connection. The caller must call leave.
func joinBudget(lib *gozk.Conn) *budget {
	userBudgets.Lock()
	defer userBudgets.Unlock()
	if userBudgets.byConn == nil {
		userBudgets.byConn = map[*gozk.Conn]*budget{}
	}
	b := userBudgets.byConn[lib]
	if b == nil {
		b = newBudget(lib)
		userBudgets.byConn[lib] = b
	}
	b.clients++
	return b
}

// leave undoes joinBudget.
func (b *budget) leave() {
	userBudgets.Lock()
	defer userBudgets.Unlock()
	b.clients--
	if b.clients == 0 {
		delete(userBudgets.byConn, b.lib)
	}
}
