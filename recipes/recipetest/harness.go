package recipetest

import (
	"testing"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Server gives the suite access to a running backend and its driver. Its methods must register a cleanup
// for anything they start, and must fail the test on any error.
type Server interface {
	// Open returns a new client, which the suite closes.
	Open(t testing.TB, o Options) *recipes.Client

	// Link returns a connection to the backend that supports fault injection. One client uses it through
	// Options.Link.
	Link(t testing.TB) Link

	// Expire ends a session as if its TTL had passed. The client receives only the notifications that the
	// backend itself sends.
	Expire(t testing.TB, sessionID string)

	// Restart stops the backend, waits until it is down, and starts it again with the same address and data.
	// Sessions survive if the store supports that.
	Restart(t testing.TB)

	// Cost returns the backend's cumulative operation counts for all clients, including clients that the
	// suite did not open. The suite compares differences on a dedicated server.
	Cost(t testing.TB) Cost

	// Foreign writes data that is not a lock entry into the lock's wait queue, if the store allows that.
	Foreign(t testing.TB, root, name string)

	// Reap removes whatever the backend keeps for the lock's empty wait queue, as a store with automatic
	// cleanup may do at any time.
	Reap(t testing.TB, root, name string)

	// Remove deletes the first entry in the lock's wait queue without notifying its owner.
	Remove(t testing.TB, root, name string)

	// Left lists the data under root that should exist only during a hold, a wait or a session, such as keys,
	// ephemeral nodes and leases.
	Left(t testing.TB, root string) []string
}

// A Guarder is a [Server] whose driver can make a write to the backend conditional on holds. The tests for
// guarded writes are skipped if the Server does not implement Guarder.
type Guarder interface {
	// GuardedWrite writes value to the backend in one request that is guarded by all of the holds, and
	// reports whether the write was applied. It fails the test if the request fails for any reason other than
	// an ended hold.
	GuardedWrite(t testing.TB, value string, holds ...*recipes.Hold) bool
}

// Options describes a client that the suite needs.
type Options struct {
	Root  string         // the client's root; each test has its own
	TTL   time.Duration  // the session TTL; 10 minutes, unless the test needs a renewal or an expiry
	Label string         // the owner's label
	Link  Link           // the link to connect through, or nil to connect directly
	Trace *recipes.Trace // for ClientOptions.Trace; the trace tests are skipped if Open ignores it
}

// A Link is a connection to the backend that supports fault injection.
type Link interface {
	// StallRequests, StallReplies and StallBoth block traffic in the named direction. No data is lost; Resume
	// delivers it.
	StallRequests()
	StallReplies()
	StallBoth()
	Resume()
	// LoseReply delivers the next request, drops its reply and breaks the connection.
	LoseReply()
	// Cut breaks the connection.
	Cut()
}

// Cost holds the number of operations that a backend has performed.
type Cost struct {
	Commits  int // writes, from the backend's own counter if it has one
	Reads    int // read requests
	Watches  int // watch requests that are not counted as reads
	Renewals int // keep-alives of any kind, for sessions and watches
	Events   int // notifications sent to clients
	Polls    int // reads that a driver repeats while it waits or watches, even if nothing changes
	Other    int // all other requests
}

// Sub returns c minus before.
func (c Cost) Sub(before Cost) Cost {
	return Cost{
		Commits:  c.Commits - before.Commits,
		Reads:    c.Reads - before.Reads,
		Watches:  c.Watches - before.Watches,
		Renewals: c.Renewals - before.Renewals,
		Events:   c.Events - before.Events,
		Polls:    c.Polls - before.Polls,
		Other:    c.Other - before.Other,
	}
}

// Limits declares the maximum cost of individual operations for a driver, and where its behavior differs.
type Limits struct {
	CycleCommits int // commits for an uncontended Lock and Unlock
	CycleReads   int // reads for an uncontended Lock and Unlock
	WakeReads    int // reads between a release and the next grant
	TurnReads    int // reads per hold when two clients alternate as fast as they can
	ViewWatches  int // watches for an unfiltered Client.Watch; 0 if it grows with the number of objects
	ItemCommits  int // commits for a Take and Ack from a backlog; 0 if the session is not a driver.Claimer

	// Detached has the costs of detached holds. They are not checked if it is nil.
	Detached *DetachedLimits
	// PollInterval is the shortest average time between the polls of an idle waiter or watch. It is 0 if the driver never
	// polls. A store whose driver polls does not select which waiter to wake, so Cost.Events may be 0.
	PollInterval time.Duration
	// RereadsHolds means that the driver does not watch the entries of long holds, and reads them after each renewal.
	RereadsHolds bool
	// EntryHolds is the number of holds that one entry serves before a Mutex replaces it. It is 0 if that is at least 4,096.
	EntryHolds int
	// Journal means that the driver is a driver.Journal, even though its positions name no service.
	Journal bool
	// Endings means that the driver reports how the holds of locks end, even though it is not a driver.Journal.
	Endings bool
	// NoPaths means that the driver rejects MutexOptions.Path.
	NoPaths bool
}
