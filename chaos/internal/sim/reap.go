package sim

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

func isDetachable(e driver.Entry) bool { return strings.Contains(e.ID, driver.DetachableMark) }

// An expiry is the part of a detached entry's value that a driver.Reaper adds. It is zero until the entry is extended.
type expiry struct {
	Due      time.Time     `json:"sim_due"` // by the true time, for the observer
	ByServer time.Time     `json:"sim_by_server"`
	ByWriter time.Time     `json:"sim_by_writer"`
	Longest  time.Duration `json:"sim_longest"` // the longest TTL of any extension
	Term     int           `json:"sim_term"`    // on etcd, the term that granted the lease
}

// An extension is the request of Extend.
type extension struct {
	value []byte
	ttl   time.Duration
	sent  time.Time // by the writer's clock
}

// A witness is what a reaper knows without the server.
type witness struct {
	now     time.Time     // by its own clock
	watched time.Duration // for how long it has seen the entry's version
}

func readExpiry(value []byte) *expiry {
	x := &expiry{}
	_ = json.Unmarshal(value, x) // an unread entry has no value
	return x
}

func (x *expiry) extended() bool { return x.Longest > 0 }

// extend applies an extension that arrives when the server's clock shows now.
func (x *expiry) extend(by extension, now time.Time) {
	x.Due, x.Longest = later(x.Due, time.Now().Add(by.ttl)), max(x.Longest, by.ttl)
	x.ByServer, x.ByWriter = later(x.ByServer, now.Add(by.ttl)), later(x.ByWriter, by.sent.Add(by.ttl))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (x *expiry) addTo(value []byte) []byte {
	fields := must(json.Marshal(x))
	return slices.Concat(fields[:len(fields)-1], []byte(","), value[1:])
}

// reap reads an entry, and deletes it in a second request if it is overdue and has not changed since.
func (s fullStore) reap(ctx context.Context, e driver.Entry, watched func(driver.Entry) time.Duration) (time.Duration, error) {
	type reading struct {
		entry driver.Entry
		left  time.Duration
	}
	r, err := read(ctx, s.link, func(context.Context) (r reading, err error) {
		err = s.ensemble.withCurrent(e, func(current driver.Entry) error {
			r = reading{current, s.ensemble.timeLeft(current, witness{s.link.clock.now(), watched(current)})}
			return nil
		})
		return r, err
	})
	if err != nil || r.left > 0 {
		return r.left, err
	}
	if err := exec(ctx, s.link, "Reap", func(context.Context) error { return s.ensemble.ifUnchanged(r.entry, s.deleteOverdue) }); err != nil {
		return 0, err
	}
	return 0, driver.ErrGone
}

func (s fullStore) deleteOverdue(e driver.Entry) error {
	if !readExpiry(e.Value).extended() {
		s.link.ran("Reap of a waiter")
	} else {
		s.link.ran("Reap of a hold")
	}
	return s.ensemble.remove(e)
}
