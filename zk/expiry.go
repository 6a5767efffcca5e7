package zk

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// ZooKeeper's sessions ignore wall clocks, so one wrong clock must not end a detached hold early either. An extended entry has
// therefore expired only if
//
//   - both the server's clock and the reaper's are past its expiry, each by its own record of that expiry, or
//   - the reaper has seen the same version of the node for as long as any extension can last, on its monotonic clock.
//
// The second rule lets a waiter proceed although a clock is behind.

// An expiry holds the fields of a detachable entry's value that determine when it expires. Its numbers are milliseconds.
type expiry struct {
	TTL     int64 `json:"zk_ttl"`     // counts from the node's modification time; 0 until the entry is extended
	Until   int64 `json:"zk_until"`   // the previous expiry by the server's clock, in case that is later
	Longest int64 `json:"zk_longest"` // the longest TTL of any extension; older versions drop it

	// Package recipes writes these, by its clients' clocks.
	Since   time.Time `json:"since"`
	Expires time.Time `json:"expires"`
	Lapses  time.Time `json:"lapses"` // replaces Expires for a detached waiter
}

func readExpiry(value []byte) (x expiry) {
	_ = json.Unmarshal(value, &x) // a malformed entry counts as a waiter
	return x
}

func (x expiry) extended() bool { return x.TTL > 0 }

// byServer returns the expiry by the server's clock, in Unix milliseconds, or 0 if the entry was never extended.
func (x expiry) byServer(mtime int64) int64 {
	if !x.extended() {
		return 0
	}
	return max(mtime+x.TTL, x.Until)
}

// longest returns an upper bound on how long the entry is valid after its last write.
func (x expiry) longest(mtime int64) int64 {
	if x.Longest > 0 || x.Until == 0 {
		return max(x.TTL, x.Longest)
	}
	// An older version has renewed the entry. Its earlier extensions are bounded by the server's clock and by the clients'.
	return max(x.TTL, x.Until-mtime, x.Expires.Sub(x.Since).Milliseconds())
}

// valueSlack is the room that an extension leaves for the numbers and times of later ones to get longer.
const valueSlack = 64

// extendedValue returns the data that extends a node. It pads the data to the node's current length if possible, because a
// server whose hard quota is exceeded rejects any write that changes the length, even one that reduces it.
func extendedValue(n wire.Node, value []byte, ttl time.Duration) []byte {
	old, ms := readExpiry(n.Data), ttl.Milliseconds()+1
	data := fmt.Appendf(nil, `{"zk_ttl":%d,"zk_until":%d,"zk_longest":%d,%s`,
		ms, old.byServer(n.Stat.Mtime), max(ms, old.longest(n.Stat.Mtime)), value[1:])
	padding := len(n.Data) - len(data)
	if padding < 0 || !old.extended() {
		padding = valueSlack
	}
	return append(data, bytes.Repeat([]byte(" "), padding)...)
}

// timeLeft returns how long an extended entry has left by this process's clocks alone. If byClock is 0 or less, the entry has
// expired provided that the server's clock agrees. If byWatching is 0 or less, it has expired in any case.
func (s *store) timeLeft(e driver.Entry, x expiry, mtime int64) (byClock, byWatching time.Duration) {
	longest := time.Duration(min(x.longest(mtime), math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
	return time.Until(cmp.Or(x.Expires, x.Lapses)), longest - s.versions.age(entryVersion{e.ID, e.Version})
}

type entryVersion struct {
	id      string
	version uint64
}

// versionGeneration is how many other versions a versionLog must see before it can forget one. Forgetting delays an expiry.
const versionGeneration = 8192

// A versionLog remembers when the recently seen versions of entries were first seen.
type versionLog struct {
	mu            sync.Mutex
	recent, older map[entryVersion]time.Time
}

// age returns the time since the first call for v.
func (l *versionLog) age(v entryVersion) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	first, ok := l.recent[v]
	if !ok {
		if first, ok = l.older[v]; !ok {
			first = time.Now()
		}
		if l.recent == nil || len(l.recent) == versionGeneration {
			l.recent, l.older = map[entryVersion]time.Time{}, l.recent
		}
		l.recent[v] = first
	}
	return time.Since(first)
}

// A serverClock reads the clock of the ensemble's leader, which only the reply to a write reveals.
type serverClock struct {
	mu            sync.Mutex
	reading, when time.Time // the server's time, and the local time at which the reply arrived
}

// maxReadingAge is how long a reading is used for estimates.
const maxReadingAge = 10 * time.Minute

// until returns the time until t by the server's clock. A result of 0 or less is never an estimate. To read the clock, it
// writes the node at dir, whose data is unused.
func (c *serverClock) until(ctx context.Context, z *zkSession, dir string, t time.Time) (time.Duration, error) {
	c.mu.Lock()
	reading, age := c.reading, time.Since(c.when)
	c.mu.Unlock()
	if left := t.Sub(reading) - age; age < maxReadingAge && left > 0 {
		return left, nil
	}
	stat, err := z.set(ctx, dir, nil, anyVersion)
	if err != nil {
		return 0, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reading, c.when = time.UnixMilli(stat.Mtime), time.Now()
	return t.Sub(c.reading), nil
}
