package recipes

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"
	"unique"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An Object is a snapshot of a lock, group, queue, register or other recipe. [Client.Objects] lists objects,
// and [Client.Watch] streams changes to them.
//
// An Object's contents were written by other processes; treat them as untrusted. They may be shared with
// other callers and must not be modified.
type Object struct {
	// Kind identifies the recipe. A lock takes the kind of its first entry, so its kind can change over time.
	Kind Kind
	Name string
	// Entries lists the live participants: first the holders and then the waiters, each in order.
	Entries []Entry
	// Holding is the number of entries that are holders.
	Holding int
	// HeldSince is when a lock's first current holder acquired it. If Watch observed the acquisition,
	// HeldSince is the local time of that observation. Otherwise, and always from Objects and Inspect, it is
	// the time that the holder recorded, by its own clock and to within a second. It is zero if the time is
	// unknown, because the holder is another program or an older version of this package.
	//
	// On a store with wait queues, a holder that waited for a second or more records the time with one write,
	// after it has held the lock for 100 ms. Until then, an unobserved acquisition appears to date from when
	// the holder joined the wait queue.
	//
	// For a free lock, HeldSince is when Watch saw the lock become free. It is zero for objects other than
	// locks.
	HeldSince time.Time
	// HoldingSince is the equivalent of HeldSince for each of a lock's holders, in order.
	HoldingSince []time.Time
	// State is the object's stored state: a SemaphoreState, JobState, QueueState, RegisterState (for
	// registers and counters), LatchState, BarrierState, DoubleBarrierState, OnceState or LimiterState. It is
	// nil for other kinds, or if nothing is stored.
	State State

	nested    []waitRecord // the waits for this lock whose callers hold other locks
	unstarted string       // the ID of the first holder that has not recorded an observed wait
}

// Key returns a string that uniquely identifies the object among a client's objects. It does not change when
// a lock's kind changes.
func (o Object) Key() string { return string(o.Kind.Family()) + "/" + o.Name }

// Gone reports whether the object has no entries and no stored state.
func (o Object) Gone() bool { return len(o.Entries) == 0 && o.State == nil }

// Holders returns the entries that currently hold the object:
//
//   - for a lock, the first entry and, if it is a reader, the readers directly behind it
//   - for a semaphore, the entries that hold permits
//   - for a group, all members
//   - for a partition, all members and then the owner of each shard
//   - for a queue, the workers that have claimed an item
//   - for a double barrier, the members of the current round
//   - for a Once, the callers that are running an operation
func (o Object) Holders() []Entry { return o.Entries[:o.Holding] }

// Waiters returns the entries that are waiting for a lock, an item, the start of a round, or the result for
// their key.
func (o Object) Waiters() []Entry { return o.Entries[o.Holding:] }

// An Entry describes one participant in an [Object], such as a holder or a waiter. All fields except ID,
// Session and Token were written by another process; treat them as untrusted.
type Entry struct {
	ID      string    // identifies the entry within its object
	Session string    // the entry's session ID, as shown by the store's own tools
	Kind    Kind      // the recipe that created the entry, or "" if another program did
	Part    string    // the ID of a queue item, the key of a Once, or the shard of a partition
	Permits int       // the number of permits for a semaphore; 0 for other kinds
	Owner   Owner     // the owner's self-reported identity
	Since   time.Time // when the entry was created, by the owner's clock or else the backend's
	// Token is a holder's fencing token. For a waiter, it is a lower bound on the token that the waiter will
	// get. It is smaller than the tokens of all later entries. It is 0 if [Entry.Frozen] is not nil.
	Token uint64
	// Published is the JSON value that the owner published, or nil; see [Hold.Publish]. For a group member,
	// it is the metadata.
	Published json.RawMessage
	// Value is the raw content of an entry that another program wrote. It is set only if Kind is "".
	Value []byte
	// TTL is the owner's current TTL if it is adaptive, and otherwise 0. Only the entries of locks, semaphores,
	// elections and jobs have one. It is updated once a change is complete, and for a waiter only after the grant.
	TTL time.Duration
	// Shared reports whether the entry can hold the lock together with other shared entries.
	Shared bool

	// The flags are adjacent to Shared, which keeps an Entry in a smaller size class.
	current       bool        // the entry has versionWithFreezes or later
	withdrawn     withdrawal  // see lock_withdraw.go
	exactFreeze   bool        // see MutexOptions.ExactFreezeOnly
	pausable      bool        // the entry belongs to a worker that honors pauses
	plain         bool        // see driver.Entry.Plain
	pending       bool        // see driver.Entry.Pending
	sharesSession bool        // see driver.Entry.SharesSession
	ttlSeconds    int32       // see entryMeta.TTLSeconds
	admission     admission   // set only for semaphores
	confirms      bool        // the owner records its acquisition after a long wait, unless it removes the entry first
	acquired      time.Time   // see acquiredTime
	deploy        *deployment // nil for most entries
	frozen        *Freeze     // set for a parked waiter; see lock_park.go
	*source                   // set only if a recipe needs it, to save memory
}

// admission holds the fields of permitInfo that Entry does not export.
type admission struct {
	Limit   int32
	Granted bool
}

// A source holds the driver entry that an Entry was decoded from.
type source struct{ stored driver.Entry }

// readEntry decodes a driver entry.
func readEntry(e driver.Entry) Entry {
	entry := Entry{ID: e.ID, Session: e.Session, Since: e.Created, Token: firstToken(e), plain: e.Plain, pending: e.Pending, sharesSession: e.SharesSession}
	meta, ok := decodeMeta(e.Value)
	entry.acquired = acquiredTime(e, meta)
	if ok {
		entry.Kind, entry.Owner = meta.Kind, meta.Owner
		if strictjson.TimeProblem(meta.Since) == "" {
			entry.Since = meta.Since
		}
		entry.Shared, entry.Published = meta.Mode == modeShared || meta.Upgrading, compactJSON(meta.Published)
		entry.exactFreeze, entry.ttlSeconds = meta.ExactFreeze, clampInt32(meta.TTLSeconds)
		entry.Permits, entry.admission = meta.Permits, admission{clampInt32(int64(meta.Limit)), meta.Granted}
		entry.pausable, entry.current, entry.withdrawn = meta.Mode == modePausable, meta.Version >= versionWithFreezes, meta.withdrawal()
		entry.deploy, entry.confirms = newDeployment(meta), meta.Version >= versionWithLingering && !meta.Lingers
		if meta.TTL != "" {
			ttl, _ := time.ParseDuration(meta.TTL) // 0 if another program has damaged it
			entry.TTL = max(ttl, 0)
		}
	} else {
		entry.Value = e.Value
	}
	return entry
}

func clampInt32(n int64) int32 { return int32(min(max(n, 0), math.MaxInt32)) }

// An identity describes the creator of an entry. Typically a few processes create very many entries.
type identity struct {
	Kind    Kind
	Session string
	Owner   Owner
}

// internEntry is like readEntry, but for long-lived entries. It interns the strings that many entries share.
func internEntry(e driver.Entry) Entry {
	entry := readEntry(e)
	shared := unique.Make(identity{entry.Kind, entry.Session, entry.Owner}).Value()
	entry.Kind, entry.Session, entry.Owner = shared.Kind, shared.Session, shared.Owner
	entry.ID = strings.Clone(entry.ID) // the ID may be a substring of a much longer key
	return entry
}

// IsLease reports whether a [Client] has listed the hold of a [LeaseClient] or of another library that shares its leases.
// Such a holder receives neither release requests nor the reason for a break.
func (e Entry) IsLease() bool { return e.plain }

// IsLegacy reports whether the owner of a lock's entry ignores freezes, probes and the pause of a job. That is
// the case for a version before v0.0.3, for another program, and if [Entry.IsLease] is true.
func (e Entry) IsLegacy() bool { return !e.current || e.plain }

// Frozen returns the freeze for whose end a waiter has left the lock's wait queue, as the waiter last saw it. It
// returns nil for any other entry.
func (e Entry) Frozen() *Freeze { return e.frozen }

// Equal reports whether the two entries have the same exported fields, expiry, hold ID and build number.
func (e Entry) Equal(other Entry) bool {
	return e.ID == other.ID && e.Session == other.Session && e.Kind == other.Kind && e.Part == other.Part && e.Owner == other.Owner &&
		e.Shared == other.Shared && e.Permits == other.Permits && e.Since.Equal(other.Since) && e.Token == other.Token && e.TTL == other.TTL &&
		bytes.Equal(e.Published, other.Published) && bytes.Equal(e.Value, other.Value) && e.deployment() == other.deployment()
}

// who returns a description of the entry's owner.
func (e Entry) who() string {
	if e.Kind == "" {
		return foreignOwner
	}
	return e.Owner.String()
}

// A Role describes an entry's function in its object.
type Role string

// The roles of entries. Each Kind has one role for its holders, and may also have waiters.
const (
	RoleHolder Role = "holder" // holds the lock, or is the first candidate in an election
	RoleMember Role = "member" // is a member of the group or partition
	RoleOwner  Role = "owner"  // owns the shard
	RoleInside Role = "inside" // is in the double barrier's current round
	RoleWorker Role = "worker" // is processing a queue item, or running the operation of a Once
	RoleWaiter Role = "waiter"
)

// Role returns the role of the entry at index i.
func (o Object) Role(i int) Role {
	if i >= o.Holding {
		return RoleWaiter
	}
	if o.Kind == KindPartition && o.Entries[i].Part != "" {
		return RoleOwner
	}
	return o.Kind.family().holder
}

// Summary returns a one-line, human-readable description of the object's state at time now. It does not
// mention the waiters of a lock. It includes text from other processes without escaping it.
func (o Object) Summary(now time.Time) string {
	f := o.Kind.family()
	switch {
	case o.State != nil:
		return o.State.summary(o, now)
	case len(o.Entries) == 0:
		return cmp.Or(f.emptySummary, "gone")
	}
	return f.activeSummary(o)
}

func (o Object) lockSummary() string {
	if f := o.Entries[0].frozen; f != nil {
		return f.String()
	}
	if o.Entries[0].pending && o.Holding == 0 || o.Entries[0].IsDetachedWaiter() {
		return "about to be acquired by " + o.Entries[0].who()
	}
	e, text := o.Entries[0], "held by "+o.describeHolders()
	switch {
	case e.IsDetached():
		text = "held by " + e.who() + " until " + e.Expires().Format(time.RFC3339)
	case e.Shared:
		text = "shared by " + o.describeHolders()
	}
	if e.IsEnding() {
		text += "; broken or being released"
	}
	return text
}

// describeHolders names the first holder and counts the others.
func (o Object) describeHolders() string {
	who := o.Entries[0].who()
	if o.Holding > 1 {
		who += fmt.Sprintf(" and %d more", o.Holding-1)
	}
	return who
}

func (o Object) partitionSummary() string {
	members := 0
	for _, e := range o.Holders() {
		if e.Part == "" {
			members++
		}
	}
	return fmt.Sprintf("%s, %s owned", pluralize(members, "member"), pluralize(o.Holding-members, "shard"))
}

func (o Object) runningSummary() string { return fmt.Sprintf("%d running", o.Holding) }

func pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
