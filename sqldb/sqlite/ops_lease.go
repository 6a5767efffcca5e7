package sqlite

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// This file maintains joint leases in the lock table, in the formats of dialect.go. See txstore.Ops.Join for the rules.

// leaseTime formats a time like the lock table's timestamps, which have milliseconds.
func leaseTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.000") }

// leaseExpiry formats a session's expiry. It rounds up, so that the lease does not expire before the session.
func leaseExpiry(micros int64) string { return leaseTime(time.UnixMicro(micros + 999)) }

// A lease is a row of the lock table. It is zero if the row is missing.
type lease struct {
	id      string
	token   uint64
	expired bool
}

// lease reads a lock's lease. Like the lease statements, it tolerates values that another program has written.
func (op *operation) lease(name string) (l lease) {
	op.get(`SELECT CAST(COALESCE(id, '') AS TEXT), CASE typeof(token) WHEN 'integer' THEN max(token, 0) ELSE 0 END, (expires_at <= ?) IS TRUE
FROM {table} WHERE name = ?`, []any{leaseTime(op.now), name}, &l.id, &l.token, &l.expired)
	return l
}

// firstToken returns the token of the first entry after l. Like clockToken, it uses only whole milliseconds. Otherwise a
// lease client could issue a smaller token in the same millisecond, after the row was lost.
func (op *operation) firstToken(l lease) uint64 {
	return max(uint64(op.now.UnixMilli())*1000, l.token+1)
}

// checkTokens reports whether an entry's tokens, which start at first, fit in the lock table. If not, the operation fails.
func (op *operation) checkTokens(first uint64) bool {
	if first > math.MaxInt64-driver.JointTokens {
		op.fail(errLastToken)
	}
	return op.err == nil
}

// firstMember selects the first member of a joint lease.
const firstMember = " WHERE " + inQueue + " AND lease = ? ORDER BY revision LIMIT 1"

// join tries to make own a member of the lock's lease l, until expires. own may be a new entry that is not stored yet. join
// sets its Lease and Token, which the caller must store. It returns the ID of the lock's lease, and whether the queue's
// entries have new tokens.
func (op *operation) join(own *txstore.Row, l lease, expires int64) (id string, renumbered bool) {
	q := own.Queue
	if strings.HasPrefix(l.id, driver.JointLeasePrefix) && op.get("SELECT 1 FROM {table}_entries"+firstMember, queueArgs(q, l.id), new(int)) {
		own.Lease = l.id
		op.exec("UPDATE {table} SET token = max(token, ?), expires_at = max(expires_at, ?) WHERE name = ?",
			int64(own.Token+driver.JointTokens-1), leaseExpiry(expires), q.Name)
		return l.id, false
	}
	if l.id != "" && !l.expired {
		return l.id, false
	}
	head, found := op.row(selectRows+"WHERE "+inQueue+" ORDER BY revision LIMIT 1", queueArgs(q)...)
	if !found {
		head = *own
	}
	if renumbered = head.Token <= l.token; renumbered { // a lease client has held the lock since these entries got their tokens
		op.renumber(own, op.firstToken(l))
	}
	own.Lease = driver.JointLeasePrefix + own.ID + "-" + strconv.FormatUint(op.nextRevision(), 10)
	op.exec(`INSERT INTO {table} (name, id, token, locked_by, locked_at, expires_at) VALUES (?1, ?2, ?3, ?4, ?5, ?6)
ON CONFLICT (name) DO UPDATE SET id = ?2, token = ?3, locked_by = ?4, locked_at = ?5, expires_at = ?6`,
		q.Name, own.Lease, int64(own.Token+driver.JointTokens-1), string(head.Value), leaseTime(op.now), leaseExpiry(expires))
	return own.Lease, renumbered
}

// renumber gives the entries of own's queue new tokens, starting at token. It stores those of the other entries.
func (op *operation) renumber(own *txstore.Row, token uint64) {
	stored := false
	for _, row := range op.rows(selectRows+"WHERE "+inQueue+" ORDER BY revision", queueArgs(own.Queue)...) {
		row.Token = token
		if row.Key == own.Key {
			own.Token, stored = token, true
		} else {
			op.saveMembership(row)
		}
		token += driver.JointTokens
	}
	op.checkTokens(token)
	if !stored {
		own.Token = token
	}
}

// saveMembership stores and logs an entry's Lease and Token.
func (op *operation) saveMembership(row txstore.Row) {
	op.exec("UPDATE {table}_entries SET lease = ?, token = ? WHERE "+hasKey, append([]any{row.Lease, int64(row.Token)}, keyArgs(row.Key)...)...)
	op.log(txstore.Put, row)
}

// leaveLease releases the lease of an entry that was removed, or passes it on to the remaining members.
func (op *operation) leaveLease(removed txstore.Row) {
	name, members := removed.Queue.Name, queueArgs(removed.Queue, removed.Lease)
	var value []byte
	var revision uint64
	var horizon int64
	if !op.get("SELECT value, revision, COALESCE((SELECT expires_at + ttl FROM {table}_sessions s WHERE s.id = session), 0) FROM {table}_entries"+firstMember,
		members, &value, &revision, &horizon) {
		op.exec("UPDATE {table} SET id = '', locked_by = '', expires_at = ? WHERE name = ? AND id = ?", leaseTime(op.now), name, removed.Lease)
		return
	}
	if revision > removed.Revision { // the new token keeps a lease client's break of the previous holder from matching
		op.exec("UPDATE {table} SET token = token + 1, locked_by = ?, locked_at = ? WHERE name = ? AND id = ?",
			string(value), leaseTime(op.now), name, removed.Lease)
	}
	// The removed entry's session may have had a much longer TTL. This check usually avoids reading the whole queue.
	if op.get("SELECT 1 FROM {table} WHERE name = ? AND id = ? AND expires_at > ?", []any{name, removed.Lease, leaseExpiry(horizon)}, new(int)) {
		var expires int64
		op.get("SELECT COALESCE(max(expires_at), 0) FROM {table}_entries JOIN {table}_sessions s ON s.id = session WHERE "+inQueue+" AND lease = ?", members, &expires)
		op.exec("UPDATE {table} SET expires_at = ? WHERE name = ?", leaseExpiry(expires), name)
	}
}
