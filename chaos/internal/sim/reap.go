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
	Until time.Time `json:"sim_until"`
	Term  int       `json:"sim_term"` // on etcd, the term that granted the lease
}

func readExpiry(value []byte) (x expiry) {
	_ = json.Unmarshal(value, &x) // an unread entry has no value
	return x
}

func (x *expiry) extendTo(t time.Time) {
	if t.After(x.Until) {
		x.Until = t
	}
}

func (x *expiry) addTo(value []byte) []byte {
	fields := must(json.Marshal(x))
	return slices.Concat(fields[:len(fields)-1], []byte(","), value[1:])
}

// reap reads an entry, and deletes it in a second request if it is overdue and has not changed since.
func (s fullStore) reap(ctx context.Context, e driver.Entry) (time.Duration, error) {
	type reading struct {
		entry driver.Entry
		left  time.Duration
	}
	r, err := read(ctx, s.link, func(context.Context) (r reading, err error) {
		err = s.ensemble.withCurrent(e, func(current driver.Entry) error {
			r = reading{current, s.ensemble.timeLeft(current)}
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
	if readExpiry(e.Value).Until.IsZero() {
		s.link.ran("Reap of a waiter")
	} else {
		s.link.ran("Reap of a hold")
	}
	return s.ensemble.remove(e)
}
