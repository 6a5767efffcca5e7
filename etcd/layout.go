package etcd

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// handle is what the engine remembers of an entry.
type handle struct {
	key     string
	created int64
	asked   time.Time // when Enter began
	// replacing is the latest version that Update has sent a request to replace.
	replacing atomic.Uint64
	// ahead has the keys ahead as of the revision created, if all of them were read.
	ahead      []string
	knowsAhead bool
	dropTail   bool        // the queue was long once and is short again: its tail can go
	successors *successors // once it is the first of a crowded queue
}

// prefix is where a queue's keys begin.
func (s *store) prefix(q driver.Queue) string {
	if q.Raw != "" {
		return q.Raw + "/"
	}
	return s.root + "/" + q.Space + "/" + driver.Escape(q.Name) + "/"
}

// tail is the key that tells of a long queue who was the last to enter it, see tail.go.
func (s *store) tail(q driver.Queue) string {
	return s.tails() + q.Space + "/" + driver.Escape(q.Name)
}

func (s *store) tails() string { return s.root + "/tail/" }

// sessionKey is the key of the session with that ID.
func (s *store) sessionKey(id string) string { return s.root + "/session/" + id }

// dedupPrefix is where the deduplication keys of the session with that ID begin, see dedup.go. The keys have
// one element too few for an entry, so that every version ignores them when it lists the root.
func (s *store) dedupPrefix(id string) string { return s.root + "/dedup/" + id + "." }

// scopePrefix is the shortest prefix that covers a scope.
func (s *store) scopePrefix(scope driver.Scope) string {
	switch {
	case scope.Raw != "" || !scope.Prefix:
		return s.prefix(driver.Queue{Space: scope.Space, Name: scope.Name, Raw: scope.Raw})
	case scope.Space == "":
		return s.root + "/"
	case strings.Trim(scope.Name, ".") == "": // not a prefix of longer names once escaped
		return s.root + "/" + scope.Space + "/"
	default:
		return s.root + "/" + scope.Space + "/" + driver.Escape(scope.Name)
	}
}

// queue is the queue that a key in scope belongs to.
func (s *store) queue(key string, scope driver.Scope) (driver.Queue, bool) {
	if scope.Raw != "" {
		return driver.Queue{Raw: scope.Raw}, true
	}
	rest, ok := strings.CutPrefix(key, s.root+"/")
	space, rest, below := strings.Cut(rest, "/")
	element, _, _ := strings.Cut(rest, "/")
	name, err := driver.Unescape(element)
	if !ok || space == "" || !below || err != nil {
		return driver.Queue{}, false
	}
	q := driver.Queue{Space: space, Name: name}
	return q, scope.Has(q)
}

// entry reads a key of the queue. Other keys are foreign, see isEntry, and so are those of entries
// without a lease. A value may have one, if another program wrote it.
func (s *store) entry(kv *mvccpb.KeyValue, q driver.Queue) (driver.Entry, bool) {
	key := string(kv.Key)
	id, ok := strings.CutPrefix(key, s.prefix(q))
	entry := driver.Entry{
		Queue: q, ID: id, Revision: uint64(kv.CreateRevision), Version: uint64(kv.ModRevision),
		Value: kv.Value, Handle: &handle{key: key, created: kv.CreateRevision},
	}
	ok = ok && isEntry(id, q)
	if q.IsRegister() {
		entry.Revision = entry.Version
		return entry, ok
	}
	entry.Session = sessionID(clientv3.LeaseID(kv.Lease))
	return entry, ok && kv.Lease != 0
}

// isEntry reports whether the last element of a key is of the form that the queue's entries have:
// a register's value has one name; others have hexadecimal digits, with hyphens in between for ours and
// without for those of etcd's own recipes.
func isEntry(id string, q driver.Queue) bool {
	if q.IsRegister() {
		return id == registerID
	}
	return id != "" && strings.Trim(id, "0123456789abcdef-") == "" && id[0] != '-'
}

func sessionID(lease clientv3.LeaseID) string { return fmt.Sprintf("%x", int64(lease)) }
