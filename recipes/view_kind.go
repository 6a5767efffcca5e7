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

// maxKind is the greatest length of a kind, in bytes.
const maxKind = 64

// plain reports whether the kind is a word as it should be. Other programs may write
// others.
func (k Kind) plain() bool {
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

// A family is what all objects have in common that share their names. To have a new recipe
// listed, watched and removed, describe it here.
type family struct {
	kind   Kind
	more   []Kind  // beside kind, which then stands for them all
	spaces []space // where its parts are stored
	model  func() model
	holder Role                // of those who have what they came for
	busy   func(Object) string // is Object.Summary where nothing is stored beside the entries
	free   string              // is the same where there are no entries; "" for "gone"
}

// A space is one in which parts of objects are stored.
type space struct {
	name   string
	values bool // it has what is stored, and not those who take part
	parts  bool // an object can have several queues there
	only   Kind // it is of that kind alone; "" for all of the family
}

// families are in the order in which people see them.
var families = []*family{
	{
		kind: KindLock, more: []Kind{KindMutex, KindRWMutex, KindSemaphore, KindElection, KindJob},
		spaces: []space{
			{name: driver.SpaceLock},
			{name: driver.SpaceLimit, values: true, only: KindSemaphore},
			{name: driver.SpaceJob, values: true, only: KindJob},
		},
		model: func() model { return &lockModel{} }, holder: RoleHolder, busy: Object.held, free: "free",
	},
	{
		kind: KindGroup, spaces: []space{{name: driver.SpaceGroup}},
		model: func() model { return &groupModel{} }, holder: RoleMember,
		busy: func(o Object) string { return count(len(o.Entries), "member") }, free: "0 members",
	},
	{
		kind: KindPartition, spaces: []space{{name: driver.SpacePartition}, {name: driver.SpaceShard, parts: true}},
		model: func() model { return &partitionModel{shards: map[string]*queue{}} }, holder: RoleMember, busy: Object.divided,
	},
	{
		kind: KindQueue,
		spaces: []space{
			{name: driver.SpaceItem, values: true, parts: true}, {name: driver.SpaceClaim, parts: true}, {name: driver.SpaceTurn},
		},
		model: func() model { return newQueueModel() }, holder: RoleWorker, busy: Object.running,
	},
	register(KindRegister, driver.SpaceRegister, readRegisterState),
	register(KindCounter, driver.SpaceCounter, readRegisterState),
	register(KindLatch, driver.SpaceLatch, readLatchState),
	register(KindBarrier, driver.SpaceBarrier, readBarrierState),
	{
		kind: KindDoubleBarrier, spaces: []space{{name: driver.SpaceDoubleBarrier}, {name: driver.SpaceRound, values: true}},
		model: func() model { return &roundModel{} }, holder: RoleInside,
		busy: func(o Object) string { return fmt.Sprintf("%d in the current round", o.Holding) },
	},
	{
		kind: KindOnce, spaces: []space{{name: driver.SpaceOnce, parts: true}, {name: driver.SpaceResult, values: true}},
		model: func() model { return &onceModel{keys: map[string]*queue{}} }, holder: RoleWorker, busy: Object.running,
	},
	{
		kind: KindLimiter, spaces: []space{{name: driver.SpaceRate, values: true}, {name: driver.SpaceRefused, values: true}},
		model: func() model { return &limiterModel{} },
	},
}

// register describes a family whose objects are each one value.
func register(kind Kind, name string, read func(driver.Entry) State) *family {
	return &family{
		kind: kind, spaces: []space{{name: name, values: true}},
		model: func() model { return &valueModel{kind: kind, read: read} },
	}
}

// Kinds returns the kinds defined by this package and by packages election, job and ratelimit. [KindLock]
// comes first, followed by the other kinds of locks and then the rest.
func Kinds() []Kind {
	var kinds []Kind
	for _, f := range families {
		kinds = append(append(kinds, f.kind), f.more...)
	}
	return kinds
}

// family describes the objects that share their names with the kind. Kinds that are not known
// are of locks.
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

// spaces are where the parts of objects of the kind are stored.
func (k Kind) spaces() []space {
	f := k.family()
	return slices.DeleteFunc(slices.Clone(f.spaces), func(s space) bool { return s.only != "" && s.only != k && k != f.kind })
}

// An objectKey names an object among all of a client's.
type objectKey struct {
	family *family
	name   string
}

// A locator says which object a queue of the service is a part of, and which part.
// Of a queue that is nobody's to see it returns no object.
type locator func(q driver.Queue) (key objectKey, part string, ok bool)

// storedBy is the kind whose recipe keeps its values in a space, "" if that is not known.
func storedBy(name string) Kind {
	for _, f := range families {
		for _, s := range f.spaces {
			if s.name == name && s.values {
				return cmp.Or(s.only, f.kind)
			}
		}
	}
	return ""
}

// partOf is the locator of objects as people know them.
func partOf(q driver.Queue) (objectKey, string, bool) {
	for _, f := range families {
		for _, s := range f.spaces {
			switch {
			case s.name != q.Space:
			case !s.parts: // other programs' names can have anything
				return objectKey{f, q.Name}, "", true
			default:
				name, part, found := strings.Cut(q.Name, driver.PartSeparator)
				return objectKey{f, name}, part, found
			}
		}
	}
	return objectKey{}, "", false
}

// itself is the locator that takes each queue for an object of its own.
func itself(q driver.Queue) (objectKey, string, bool) { return objectKey{anyQueue, q.Name}, "", true }

var anyQueue = &family{model: func() model { return &lockModel{alone: true, whole: true} }}

// eachItem is itself for work items, so that their values are not kept.
func eachItem(q driver.Queue) (objectKey, string, bool) { return objectKey{anyItem, q.Name}, "", true }

var anyItem = register("item", driver.SpaceItem, readItemState)
