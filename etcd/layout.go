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

// A handle is the driver's private data for an entry.
type handle struct {
	key       string
	created   int64     // create revision
	enteredAt time.Time // when Enter was called
	// lease is the session's, unless the entry is detached.
	lease clientv3.LeaseID
	// owner is set if EnterDetachable returned the entry.
	owner *session
	// renewed is set if FindEntry has renewed the lease, until Extend uses that.
	renewed atomic.Pointer[entryLease]
	// watched is set by Reap.
	watched atomic.Pointer[watchedVersion]
	// replacing is the latest version that an Update request has tried to replace.
	replacing atomic.Uint64
	// ahead holds the keys ahead of the entry as of its creation. It is valid only if knowsAhead is set.
	ahead      []string
	knowsAhead bool
	wroteTail  bool                   // Enter may have written the tail key
	foundShort atomic.Bool            // the queue was short at some point, so Leave deletes that key
	awaited    atomic.Pointer[handle] // the last predecessor that Advance has waited for; nil if the queue was short
	verified   atomic.Bool            // a read has found the key, and a watch would see its deletion
	successors *successors            // set when the entry becomes first in a crowded queue
}

// prefix returns the common prefix of a queue's keys.
func (s *store) prefix(q driver.Queue) string {
	if q.Raw != "" {
		return q.Raw + "/"
	}
	return s.root + "/" + q.Space + "/" + driver.Escape(q.Name) + "/"
}

// tailKey returns the key that records the last entry of a contended queue. See tail.go.
func (s *store) tailKey(q driver.Queue) string {
	return s.tailPrefix() + q.Space + "/" + driver.Escape(q.Name)
}

func (s *store) tailPrefix() string { return s.root + "/tail/" }

func (s *store) sessionKey(id string) string { return s.root + "/session/" + id }

// dedupPrefix returns the prefix of a session's deduplication keys (see dedup.go). They have one path element fewer
// than an entry's key, so every lockctl version ignores them when it lists the root. They are under session/, because every
// user that can lock has permission for that prefix.
func (s *store) dedupPrefix(id string) string { return s.sessionKey(id) + "." }

// extraLeaseKey returns the key of one of a session's extra leases (see leases.go). Listings ignore it too.
func (s *store) extraLeaseKey(id string, lease clientv3.LeaseID) string {
	return s.sessionKey(id) + extraLeaseMark + sessionID(lease)
}

const extraLeaseMark = "+"

// untilKey returns the key that confirms the expiry of a detached entry (see detach_expiry.go). Listings ignore it, as they do
// deduplication keys.
func (s *store) untilKey(id string) string { return s.sessionKey(id) + ".until" }

// scopePrefix returns a key prefix that covers scope.
func (s *store) scopePrefix(scope driver.Scope) string {
	switch {
	case scope.Raw != "" || !scope.Prefix:
		return s.prefix(driver.Queue{Space: scope.Space, Name: scope.Name, Raw: scope.Raw})
	case scope.Space == "":
		return s.root + "/"
	case strings.Trim(scope.Name, ".") == "": // escaped, a name of only dots is not a prefix of longer names
		return s.root + "/" + scope.Space + "/"
	default:
		return s.root + "/" + scope.Space + "/" + driver.Escape(scope.Name)
	}
}

// scopeEnd returns the end of the range of keys that starts at scopePrefix.
func (s *store) scopeEnd(scope driver.Scope) string {
	if scope.Raw == "" && scope.Prefix && scope.Space == "" {
		return s.root + "/" + driver.SpaceRecord
	}
	return clientv3.GetPrefixRangeEnd(s.scopePrefix(scope))
}

// splitScope returns scopes that together cover scope, without the keys of other names. A key starts with its space.
func splitScope(scope driver.Scope) (parts []driver.Scope) {
	if !scope.Prefix || scope.Space != "" || scope.Name == "" || scope.Needs == "" {
		return []driver.Scope{scope}
	}
	for scope.Space = range strings.SplitSeq(scope.Needs, ",") {
		parts = append(parts, scope)
	}
	return parts
}

// queueOf returns the queue that key belongs to, and reports whether that queue is in scope.
func (s *store) queueOf(key string, scope driver.Scope) (driver.Queue, bool) {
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

// entry converts kv to an entry of q. It returns false for a foreign key: one that fails isEntryID, or a queue entry
// without a lease. A register may have a lease, if another program wrote it.
func (s *store) entry(kv *mvccpb.KeyValue, q driver.Queue) (driver.Entry, bool) {
	key := string(kv.Key)
	id, ok := strings.CutPrefix(key, s.prefix(q))
	entry := driver.Entry{
		Queue: q, ID: id, Revision: uint64(kv.CreateRevision), Version: uint64(kv.ModRevision),
		Value: kv.Value, Handle: &handle{key: key, created: kv.CreateRevision, lease: clientv3.LeaseID(kv.Lease)},
	}
	ok = ok && isEntryID(id, q)
	if q.IsRegister() {
		entry.Revision = entry.Version
		return entry, ok
	}
	// A detached hold can change its lease, but the history identifies a hold by its session.
	var own bool
	entry.Session, _, own = strings.Cut(id, "-")
	if !own || q.Raw != "" { // see entryNames.id
		entry.Session = sessionID(clientv3.LeaseID(kv.Lease))
	}
	return entry, ok && kv.Lease != 0
}

// isEntryID reports whether id, the last element of a key, is valid for an entry of q. A register's ID is fixed. Other
// IDs are hexadecimal, with a hyphen if this driver created them and without one if etcd's own recipes did.
func isEntryID(id string, q driver.Queue) bool {
	if q.IsRegister() {
		return id == registerID
	}
	return id != "" && strings.Trim(id, "0123456789abcdef-") == "" && id[0] != '-'
}

func sessionID(lease clientv3.LeaseID) string { return fmt.Sprintf("%x", int64(lease)) }
