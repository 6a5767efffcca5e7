package recipes

import (
	"time"

	"github.com/lockctl/lockctl/internal/text/strictjson"
)

// A deployment holds the fields of an Entry that only detached holds and builds have.
type deployment struct {
	expires int64 // of a detached hold, in Unix seconds; otherwise 0
	holdID  string
	build   uint64
	sealed  bool
	waiter  bool // see detached_waiter.go
}

// newDeployment returns nil if meta has none of the fields.
func newDeployment(meta entryMeta) *deployment {
	d := deployment{holdID: meta.HoldID, build: meta.Build, sealed: meta.Seal != nil, waiter: meta.isWaiter()}
	if expires := strictjson.RepairTime(meta.Expires); !expires.IsZero() {
		d.expires = expires.Unix()
	}
	if d == (deployment{}) {
		return nil
	}
	return new(d)
}

func (e Entry) deployment() deployment {
	if e.deploy == nil {
		return deployment{}
	}
	return *e.deploy
}

// Expires returns when a detached hold expires, by the clock of the process that last extended it, rounded down to
// a second. It returns the zero time for any other entry. See [Client.AcquireDetached].
func (e Entry) Expires() time.Time {
	if e.deployment().expires == 0 {
		return time.Time{}
	}
	return time.Unix(e.deployment().expires, 0).UTC()
}

// IsDetached reports whether the entry is a detached hold. Its owner has moved on, so it receives neither release
// requests nor probes.
func (e Entry) IsDetached() bool { return e.deployment().expires != 0 }

// IsDetachedWaiter reports whether the entry waits through the lock API. If it is first, it counts as the holder, but its caller
// gets the lock only with its next request. It receives neither release requests nor probes.
func (e Entry) IsDetachedWaiter() bool { return e.deployment().waiter }

// IsEnding reports whether a detached hold or a lease can no longer be renewed. Either it was broken and has not yet been released,
// or its release is waiting for attached work or was interrupted.
func (e Entry) IsEnding() bool { return e.deployment().sealed }

// OwnerID returns the ID that stands for the entry in [WithEnclosingSessions]. That is its Session, except for a detached hold
// on ZooKeeper, whose session can have created the holds of many owners.
func (e Entry) OwnerID() string {
	if e.sharesSession {
		return e.ID
	}
	return e.Session
}

// HoldID returns the DetachedOptions.ID of a holder or waiter, or "". Treat it as untrusted.
func (e Entry) HoldID() string { return e.deployment().holdID }

// Build returns the MutexOptions.Build of a holder or waiter, or 0.
func (e Entry) Build() uint64 { return e.deployment().build }
