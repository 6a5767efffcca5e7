package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// observeInterval is a fraction of the duration of the shortest hold.
	observeInterval = recipes.MinDetachedDuration / 5
	// reapTime is how long a waiter may take to remove the expired hold ahead of it.
	reapTime = 500 * time.Millisecond
)

// An observer records the detached holds in the store, because no client knows of one that is stranded. It is not a client,
// which would reap what it lists.
type observer struct {
	run     *run
	holds   map[string]history.Event // the pending Stored event of each valid hold, by entry ID
	blocked map[string]time.Duration // since when each entry has been next after an expired hold, by ID
	waits   map[wait]history.Event   // the pending Queued event of each wait
}

// A wait identifies a detached waiter, which keeps its Since when it moves to another entry.
type wait struct {
	id    string
	since int64
}

func newObserver(r *run) *observer { return &observer{run: r} }

// storedMeta has the fields of an entry's value that the observer reads.
type storedMeta struct {
	recipes.Owner
	Expires time.Time       `json:"expires"`
	Since   time.Time       `json:"since"`
	Lapses  time.Time       `json:"lapses"`
	HoldID  string          `json:"hold_id"`
	Seal    json.RawMessage `json:"seal"`
}

// reassigned matches the ID that a break or a release gives a lease instead of a seal.
var reassigned = regexp.MustCompile("^(broken|ending)-")

func readMeta(e driver.Entry) (meta storedMeta) {
	_ = json.Unmarshal(e.Value, &meta) // any other value is not a detached hold
	return meta
}

func (o *observer) observe(context.Context) (next time.Duration, again bool) {
	entries := o.run.backend.locks()
	o.recordHolds(entries)
	if o.run.hasCallers.Load() || len(o.waits) > 0 {
		o.recordWaits(o.run.backend.waiters())
	}
	if e, ok := o.run.backend.(*ensemble); ok {
		limit := reapTime
		if e.sinceElection() < reapTime+retry.DefaultMax { // the election has aborted the waits, which resume after a backoff
			limit += retry.DefaultMax
		}
		o.recordBlocked(entries, e.clock.spread()+o.run.clocks[skewedWorker].spread(), limit)
	}
	return observeInterval, true
}

func (o *observer) recordHolds(entries []driver.Entry) {
	holds, now := map[string]history.Event{}, o.run.log.Now()
	for _, e := range entries {
		meta := readMeta(e)
		if meta.Seal != nil || reassigned.MatchString(e.ID) || !meta.Expires.After(time.Now()) {
			continue
		}
		hold, ok := o.holds[e.ID]
		delete(o.holds, e.ID)
		if !ok {
			hold = history.Event{Type: history.Stored, Kind: history.Detached, Name: e.Queue.Name, ID: meta.HoldID, Since: now}
		}
		hold.T = now
		if meta.Program == worker.Anonymous {
			hold.Proc, hold.Op = meta.Label, int64(meta.PID)
		}
		holds[e.ID] = hold
	}
	for _, ended := range o.holds {
		o.run.log.Add(ended)
	}
	o.holds = holds
}

func (o *observer) recordWaits(entries []driver.Entry) {
	waits, now := map[wait]history.Event{}, o.run.log.Now()
	for _, e := range entries {
		meta, due := readMeta(e), readExpiry(e.Value).Due
		if meta.Lapses.IsZero() || !due.IsZero() && time.Now().After(due) {
			continue
		}
		key := wait{meta.HoldID, meta.Since.UnixNano()}
		since := cmp.Or(o.waits[key].Since, now)
		waits[key] = history.Event{T: now, Type: history.Queued, Proc: meta.Label, Op: int64(meta.PID), Name: e.Queue.Name, ID: meta.HoldID, Since: since}
	}
	for key, e := range o.waits {
		if _, continues := waits[key]; !continues {
			o.run.log.Add(e)
		}
	}
	o.waits = waits
}

// recordBlocked records the waiters that an expired hold has blocked for limit. It allows for skew, by which a wrong clock may delay an expiry.
func (o *observer) recordBlocked(entries []driver.Entry, skew, limit time.Duration) {
	blocked, now := map[string]time.Duration{}, o.run.log.Now()
	for i := 1; i < len(entries); i++ {
		waiter, due := entries[i], readExpiry(entries[i-1].Value).Due
		if entries[i-1].Queue != waiter.Queue || due.IsZero() || time.Since(due) < skew || !readMeta(waiter).Lapses.IsZero() { // its caller may have left
			continue
		}
		switch since, ok := o.blocked[waiter.ID]; {
		case !ok:
			blocked[waiter.ID] = now
		case now-since < limit:
			blocked[waiter.ID] = since
		default:
			o.run.log.Add(history.Event{Type: history.Blocked, Proc: readMeta(waiter).Label, Name: waiter.Queue.Name, Since: since})
		}
	}
	o.blocked = blocked
}
