package delivery

import (
	"strings"
	"time"
)

const (
	// subject is the name of the client under test.
	subject = "S"
	// isolated is the name of the client that can be disconnected, so that its lease expires.
	isolated = "X"
	// witness is the name of the client that inspects the store. It has no steps.
	witness = "witness"
)

// A scenario is a script for a few clients that share one lock, semaphore, work queue or register.
type scenario struct {
	name string
	// script lists steps separated by semicolons. A step is a client's name, a key of verbs and, for some verbs, an
	// argument. The outcome of a step never fails a run, because the fault may change it.
	script string
	// grants lists the clients in the order in which they acquire holds in a run without a fault. It proves that the
	// script does what its name claims.
	grants string
	// ttl is the TTL of the subject and the isolated client, for scripts that wait for renewals or expiry. The
	// default never needs a renewal.
	ttl time.Duration
	// delayReads also applies the Delayed fault to each read. It is set where a grant depends on several reads.
	delayReads bool
	// writesPerStep limits how many writes of a step get faults, because polls and retries are repetitive. 0 means
	// all.
	writesPerStep int
	// adaptive gives the subject a TTL that ranges from ttl to maxTTLFactor times that.
	adaptive bool
	// faultStep, if not 0, is the only step whose requests get faults. The first step is 1.
	faultStep int
	// cutUntil, if not 0, also applies the Severed fault to the requests of the earlier steps, until this step is over.
	cutUntil int
	// onlyCuts omits the other faults, because another scenario applies them to the same requests.
	onlyCuts bool
	// staysDeleted means that the last step deletes what the subject has tried to create, so a Late request must leave nothing.
	staysDeleted bool
}

// scenarios are the scenarios for coordination stores.
var scenarios = []scenario{
	{
		name:   "lock and release",
		script: "S lock; A trylock; S unlock; A lock; S trylock; B trylock; A unlock; S lock; B trylock; S unlock",
		grants: "S A S",
	},
	{
		name:   "wait",
		script: "A lock; S lock; B lock; A unlock; A trylock; S unlock; S lock; B unlock; S unlock",
		grants: "A S B S",
	},
	{
		name:   "cancel a wait",
		script: "A lock; S lock; B lock; S unlock; A unlock; A trylock; B unlock",
		grants: "A B",
	},
	{
		name:   "renew",
		script: "S lock; S renew; A trylock; S unlock; A lock; S renew; A unlock",
		grants: "S A",
		ttl:    4 * time.Second,
	},
	{
		name:   "upgrade and downgrade",
		script: "S rlock; S upgrade; A tryrlock; S downgrade; A tryrlock; A unlock; S upgrade; B tryrlock; S unlock",
		grants: "S A",
	},
	{
		name:       "read beside an upgrade",
		script:     "A rlock; B lock; C rlock; S rlock; C unlock; A upgrade; B unlock; A unlock; S unlock",
		grants:     "A S",
		delayReads: true,
	},
	{
		name:       "upgrade beside a reader",
		script:     "S rlock; S upgrade; A rlock; B lock; B unlock; S unlock; A unlock",
		grants:     "S A",
		delayReads: true,
	},
	{
		name:   "break",
		script: "A lock; B lock; S break A; A lock; C trylock; B unlock; C trylock; A unlock",
		grants: "A B A",
	},
	{
		name:   "broken while holding",
		script: "S lock; A lock; B break S; B exit; S lock; A unlock; A trylock; S unlock",
		grants: "S A S",
	},
	{
		// With eight waiters, etcd's holders notify their successors instead of letting them read the queue.
		name: "broken while waiting in a long queue",
		script: "A lock; B lock; S lock; C lock; D lock; E lock; F lock; G lock; H lock; I lock; " +
			"A unlock; A break S; A exit; B unlock; I unlock; C unlock",
		grants: "A B C D E F G H",
	},
	{
		name:   "semaphore",
		script: "S acquire; A acquire; B acquire; S unlock; S acquire; C acquire; A unlock; A tryacquire; B unlock; S unlock",
		grants: "S A B S C",
	},
	{
		name:   "take and ack",
		script: "A put; S take; B take; S ack; A put; B ack",
		grants: "S B",
	},
	{
		name:   "take and return",
		script: "A put; S take; S return; B take; S take; B return; S ack",
		grants: "S B S",
	},
	{
		// With a backlog, the second Take bypasses the dispatch lock, so B can claim the same item.
		name:   "take from a backlog",
		script: "A put; A put; A put; S take; S ack; S take; B take; B ack; S ack",
		grants: "S S B",
	},
	{
		// On SQL databases and Redis, one request acknowledges the first item and takes the second.
		name:   "work through a backlog",
		script: "A put; A put; A put; S work; S await; B take; S ack; B ack",
		grants: "S S B",
	},
	{
		// On ZooKeeper, the second Take finds the container of the first claim.
		name:   "take and release",
		script: "A put; S take; S release; S take; S ack",
		grants: "S S",
	},
	{
		name:   "reuse an item's ID",
		script: "A put x; S take; S ack; A put x; B take; B return",
		grants: "S B",
	},
	{
		name:   "put",
		script: "S put; A take; B take; A ack; B unlock",
		grants: "A",
	},
	{
		name:   "put many",
		script: "S putmany; A take; B take; A ack; B ack",
		grants: "A B",
	},
	{
		name:   "replace many",
		script: "A put x; S replace; A take; B take; A ack; B ack",
		grants: "A B",
	},
	{
		name:   "put an item that is then acknowledged",
		script: "S put x; A put x; A take; A ack",
		grants: "A", staysDeleted: true,
	},
	{
		name:   "replace items that are then acknowledged",
		script: "S replace; A replace; A take; A ack; A take; A ack",
		grants: "A A", staysDeleted: true,
	},
	{
		name:   "create a register that is then deleted",
		script: "S create; A set; A delete", staysDeleted: true,
	},
	{
		name:   "delete a register",
		script: "A set; S delete",
	},
	{
		// The new register's version number can equal that of the deleted one.
		name:   "recreate a deleted register",
		script: "A set; S delete; A delete; A set",
	},
}

// waitsForTimer reports whether the script needs a renewal or an expiry.
func (sc scenario) waitsForTimer() bool { return sc.ttl != 0 || strings.Contains(sc.script, "overrun") }

// forRecording returns the scenario for the run without a fault. Its grants must match the script, so its TTL lets a busy
// machine delay a renewal. An adaptive subject loses its lock in any case.
func (sc scenario) forRecording() scenario {
	if sc.ttl != 0 && !sc.adaptive {
		sc.ttl = max(sc.ttl, 5*time.Second)
	}
	return sc
}

// A step is one line of a script.
type step struct{ actor, verb, arg string }

func (s step) String() string { return strings.TrimSpace(s.actor + " " + s.verb + " " + s.arg) }

func (sc scenario) steps() []step {
	var steps []step
	for line := range strings.SplitSeq(sc.script, ";") {
		words := append(strings.Fields(line), "")
		steps = append(steps, step{words[0], words[1], words[2]})
	}
	return steps
}
