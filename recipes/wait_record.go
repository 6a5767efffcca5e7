package recipes

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/mirror"
)

// maxRecordedHolds limits the holds that a waitRecord lists. A deadlock through the others goes undetected.
const maxRecordedHolds = 256

// A waitRecord describes a wait for a lock in ways that the lock's queue cannot. It is a session entry in
// driver.SpaceWait, under the lock's name. There are two kinds: that of a waiter that is parked during a freeze (see
// lock_park.go), and that of a waiter whose caller holds other locks (see deadlock.go).
type waitRecord struct {
	entryMeta
	Frozen *Freeze `json:"frozen,omitempty"` // set only for a parked waiter
	// Ordered means that a parked waiter rejoins the queue in the order of the records, and acts on notices. Those of
	// older versions go by Since.
	Ordered bool `json:"ordered,omitempty"`
	// Rank is the revision of the record with which a detached waiter first parked, if it has moved since; see detached_wait_order.go.
	Rank uint64 `json:"rank,omitempty"`

	Holds    []holdRef `json:"holds,omitempty"`    // the holds that cannot end before this wait does
	Sessions []string  `json:"sessions,omitempty"` // sessions whose holds all depend on this wait; see WithEnclosingSessions
	Entry    string    `json:"entry,omitempty"`    // the waiter's entry in the lock's queue; empty for an exclusive waiter
	Yields   bool      `json:"yields,omitempty"`   // see MutexOptions.FailOnDeadlock

	id, session string // of the record's own entry
	revision    uint64
}

// A holdRef identifies the entry of a hold.
type holdRef struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Session string `json:"session"`
}

// A waitList mirrors the records of one lock, in order.
type waitList = mirror.List[waitRecord, waitKeyer]

type waitKeyer struct{}

func (waitKeyer) Key(w waitRecord) (id string, order uint64) { return w.id, w.revision }

func (l *lockable) newWaitRecord(kind Kind, since time.Time) waitRecord {
	return waitRecord{entryMeta: entryMeta{Kind: kind, Owner: l.owner, Since: since.UTC(), Version: entryVersion}}
}

// publishWait stores a record, which lasts until the caller leaves the returned entry.
func (l *lockable) publishWait(ctx context.Context, w waitRecord) (*queueEntry, error) {
	value, err := marshal(w)
	if err != nil {
		return nil, err
	}
	records := &lockable{client: l.client, name: l.name, lockConfig: l.lockConfig, queue: driver.Queue{Space: driver.SpaceWait, Name: l.name}}
	qe, err := records.enter(ctx, value)
	if err != nil {
		return nil, err
	}
	qe.predecessor = nil // records do not wait for each other
	return qe, nil
}

// readWaitRecord decodes a record. ok is false if another program wrote the entry.
func readWaitRecord(e driver.Entry) (w waitRecord, ok bool) {
	if json.Unmarshal(e.Value, &w) != nil || w.Kind == "" {
		return waitRecord{}, false
	}
	w.id, w.session, w.revision, w.Since = e.ID, e.Session, e.Revision, strictjson.RepairTime(w.Since)
	if f := w.Frozen; f != nil {
		f.Until, f.At = strictjson.RepairTime(f.Until), strictjson.RepairTime(f.At)
	}
	return w, true
}

// addWaits adds a lock's records to its object. Parked waiters become the last entries.
func (o *Object) addWaits(records []waitRecord) {
	var parked []Entry
	for _, w := range records {
		if w.Frozen == nil {
			o.nested = append(o.nested, w)
			continue
		}
		parked = append(parked, Entry{
			ID: w.id, Session: w.session, Kind: w.Kind, Owner: w.Owner, Since: w.Since, Shared: w.Mode == modeShared, Permits: w.Permits,
			Published: compactJSON(w.Published), current: true, exactFreeze: w.ExactFreeze, frozen: w.Frozen, deploy: newDeployment(w.entryMeta),
		})
	}
	if len(parked) == 0 {
		return
	}
	if kind := parked[0].Kind; len(o.Entries) == 0 && o.Kind == KindLock && kind.valid() && kind.Family() == KindLock {
		o.Kind = kind
	}
	o.Entries = slices.Concat(o.Entries, parked)
}
