package recipes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Kind identifies the recipe that created an [Object]. It consists of up to 64 letters, digits and
// characters from "-_.~:@+,=".
type Kind string

// maxKind is the maximum length of a Kind, in bytes.
const maxKind = 64

// valid reports whether k has the documented syntax. Other programs may write invalid kinds.
func (k Kind) valid() bool {
	return k != "" && len(k) <= maxKind && driver.Escape(string(k)) == string(k)
}

// The built-in kinds. MutexOptions.Kind can define additional kinds of locks.
const (
	// KindLock is a lock whose specific kind is unknown, because it has no entries or its holder does not
	// report a valid kind of lock. In a Filter, it matches every kind of lock.
	KindLock          Kind = "lock"
	KindMutex         Kind = "mutex"
	KindRWMutex       Kind = "rwmutex"
	KindSemaphore     Kind = "semaphore"
	KindElection      Kind = "election" // see package election
	KindJob           Kind = "job"      // see package job
	KindGroup         Kind = "group"
	KindQueue         Kind = "queue"
	KindRegister      Kind = "register"
	KindCounter       Kind = "counter"
	KindLatch         Kind = "latch"
	KindBarrier       Kind = "barrier"
	KindDoubleBarrier Kind = "double-barrier"
	KindOnce          Kind = "once"
	KindPartition     Kind = "partition"
	KindLimiter       Kind = "limiter" // see package ratelimit
)

// A family describes the kinds of objects that share a namespace. Adding a recipe to families makes Objects, Watch
// and Remove support it.
type family struct {
	kind          Kind
	subkinds      []Kind  // if set, kind is the generic kind that matches all of these
	spaces        []space // where the object's parts are stored
	newModel      func() model
	holder        Role                // the role of entries that are not waiting
	activeSummary func(Object) string // Object.Summary for an object with entries but no state
	emptySummary  string              // Object.Summary for an object with neither; defaults to "gone"
}

// A space describes a driver space that stores parts of a family's objects.
type space struct {
	name   string
	values bool // the space contains stored state rather than participants
	parts  bool // an object can have several queues in the space
	only   Kind // the only kind that uses the space; "" for the whole family
}

// families lists all families in display order.
var families = []*family{
	{
		kind: KindLock, subkinds: []Kind{KindMutex, KindRWMutex, KindSemaphore, KindElection, KindJob},
		spaces: []space{
			{name: driver.SpaceLock},
			{name: driver.SpaceWait},
			{name: driver.SpaceLimit, values: true, only: KindSemaphore},
			{name: driver.SpaceJob, values: true, only: KindJob},
			{name: driver.SpaceJobControl, values: true, only: KindJob},
		},
		newModel: func() model { return &lockModel{} }, holder: RoleHolder, activeSummary: Object.lockSummary, emptySummary: "free",
	},
	{
		kind: KindGroup, spaces: []space{{name: driver.SpaceGroup}},
		newModel: func() model { return &groupModel{} }, holder: RoleMember,
		activeSummary: func(o Object) string { return pluralize(len(o.Entries), "member") }, emptySummary: "0 members",
	},
	{
		kind: KindPartition, spaces: []space{{name: driver.SpacePartition}, {name: driver.SpaceShard, parts: true}},
		newModel: func() model { return &partitionModel{shards: map[string]*entryList{}} },
		holder:   RoleMember, activeSummary: Object.partitionSummary,
	},
	{
		kind: KindQueue,
		spaces: []space{
			{name: driver.SpaceItem, values: true, parts: true}, {name: driver.SpaceClaim, parts: true}, {name: driver.SpaceTurn},
		},
		newModel: func() model { return newQueueModel() }, holder: RoleWorker, activeSummary: Object.runningSummary,
	},
	registerFamily(KindRegister, driver.SpaceRegister, readRegisterState),
	registerFamily(KindCounter, driver.SpaceCounter, readRegisterState),
	registerFamily(KindLatch, driver.SpaceLatch, readLatchState),
	registerFamily(KindBarrier, driver.SpaceBarrier, readBarrierState),
	{
		kind: KindDoubleBarrier, spaces: []space{{name: driver.SpaceDoubleBarrier}, {name: driver.SpaceRound, values: true}},
		newModel: func() model { return &roundModel{} }, holder: RoleInside,
		activeSummary: func(o Object) string { return fmt.Sprintf("%d in the current round", o.Holding) },
	},
	{
		kind: KindOnce,
		spaces: []space{
			{name: driver.SpaceOnce, parts: true}, {name: driver.SpaceResult, values: true},
			{name: driver.SpaceRetention, values: true},
		},
		newModel: func() model { return &onceModel{keys: map[string]*entryList{}} },
		holder:   RoleWorker, activeSummary: Object.runningSummary,
	},
	{
		kind: KindLimiter, spaces: []space{{name: driver.SpaceRate, values: true}, {name: driver.SpaceRefused, values: true}},
		newModel: func() model { return &limiterModel{} },
	},
}

// registerFamily returns a family whose objects each consist of one register.
func registerFamily(kind Kind, name string, read func(driver.Entry) State) *family {
	return &family{
		kind: kind, spaces: []space{{name: name, values: true}},
		newModel: func() model { return &valueModel{kind: kind, read: read} },
	}
}

// Kinds returns the kinds defined by this package and by packages election, job and ratelimit. [KindLock]
// comes first, followed by the other kinds of locks and then the rest.
func Kinds() []Kind {
	var kinds []Kind
	for _, f := range families {
		kinds = append(append(kinds, f.kind), f.subkinds...)
	}
	return kinds
}

// family returns the family of k. Unknown kinds are kinds of locks.
func (k Kind) family() *family {
	for _, f := range families {
		if f.kind == k {
			return f
		}
	}
	return families[0]
}

// Family returns the kind that represents k's namespace: [KindLock] for every kind of lock, and k itself for
// any other kind. A name identifies at most one object in each family.
func (k Kind) Family() Kind { return k.family().kind }

// spaces returns the spaces in which objects of kind k are stored.
func (k Kind) spaces() []space {
	f := k.family()
	return slices.DeleteFunc(slices.Clone(f.spaces), func(s space) bool { return s.only != "" && s.only != k && k != f.kind })
}

// An objectKey uniquely identifies an object within a backend.
type objectKey struct {
	family *family
	name   string
}

// A locator maps a queue in the store to the object that it belongs to and the name of the part. ok is false if the
// queue belongs to no visible object.
type locator func(q driver.Queue) (key objectKey, part string, ok bool)

// kindOfSpace returns the kind that stores its state in the named space, or "" if there is none.
func kindOfSpace(name string) Kind {
	for _, f := range families {
		for _, s := range f.spaces {
			if s.name == name && s.values {
				return cmp.Or(s.only, f.kind)
			}
		}
	}
	return ""
}

// locateObject is the locator for the objects that Objects and Watch return.
func locateObject(q driver.Queue) (objectKey, string, bool) {
	for _, f := range families {
		for _, s := range f.spaces {
			switch {
			case s.name != q.Space:
			case !s.parts: // do not split: another program's name may contain the separator
				return objectKey{f, q.Name}, "", true
			default:
				name, part, found := strings.Cut(q.Name, driver.PartSeparator)
				return objectKey{f, name}, part, found
			}
		}
	}
	return objectKey{}, "", false
}

// locateQueue is a locator that treats each queue as a separate object.
func locateQueue(q driver.Queue) (objectKey, string, bool) {
	return objectKey{rawQueueFamily, q.Name}, "", true
}

var rawQueueFamily = &family{newModel: func() model { return &lockModel{queueOnly: true, keepSource: true} }}
