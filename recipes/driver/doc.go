// Package driver defines the interfaces that a store must implement to run lockctl's recipes.
//
// Applications don't need this package. They import package recipes and a driver such as etcd or zk. To add
// support for a store, implement one of the following:
//
//   - [Store] and [Session], for a coordination store. The driver then runs every recipe. Test it with package
//     recipetest.
//   - [Leaser], for a lease store: a system without sessions or ordered queues, such as a database. The driver
//     then runs mutexes and elections. Test it with package leasetest.
//
// The rest of this overview describes coordination stores.
//
// # Sessions, queues and registers
//
// A session represents one live client. A queue is a set of entries, ordered by when the store created them.
// Each entry belongs to a session and is removed when that session ends. A register is a queue with at most one
// entry, which belongs to no session. Package recipes implements every recipe once, as an algorithm over queues.
//
// # Spaces
//
// Queues are grouped into spaces, one per purpose; see [SpaceLock] for the list. An object, such as a lock or a
// work queue, consists of queues in one or more spaces. These objects use several:
//
//	Object          Queues of session entries           Registers
//	lock            lock, wait                          limit (semaphore); job, job-control (job)
//	work queue      claim (per item), turn              item (per item), claim (the pause)
//	partition       partition, shard (per shard)
//	double barrier  double-barrier                      round
//	Once            once (per key)                      once-retention, ~record (per key); result, pending (per key)
//	rate limiter                                        rate, refused
//
// A queue per item, shard or key is a part. Its name consists of the object's name, [PartSeparator] and the
// part's name, so one prefix covers an object in each space. Listings and watches may report the parts in any
// order. Other packages add spaces of registers, so a driver must accept spaces that it does not know.
//
// # Required guarantees
//
//   - Ordering: the revisions of a queue's entries increase in the order in which the store applied the Enter
//     calls. This holds across sessions, across store restarts, and after the queue has been empty.
//   - No duplicates: an Enter whose reply was lost leaves at most one entry. After Leave has confirmed the
//     removal, a delayed request must not recreate the entry.
//   - Cleanup: once a session has ended, no reader sees its entries.
//   - Minimum lifetime: a session lasts at least [Life.TTL] from the start of each successful Renew. The
//     holder's local deadline depends on this.
//   - Freshness: the state that Enter and Ahead report existed at some instant during the call, and is no older
//     than any event that caused Await to return.
//
// # Optional interfaces
//
// The following interfaces only make recipes cheaper. For each, package recipes has a fallback that uses just
// [Store] and [Session]:
//
//   - [Advancer] saves a read when a waiter wakes up.
//   - [Surveyor] keeps semaphores and shared locks cheap with hundreds of holders.
//   - [Verifier] lets a session support thousands of long holds.
//   - [Claimer] takes or acknowledges a work item in one transaction.
//   - [Counter], [BatchCreator] and [BatchDeleter] count, create and delete registers in bulk.
//
// Others add a feature. For example, a [Detacher] supports detached holds, an [AdaptiveStore] supports adaptive
// TTLs, and a [RenewalPacer] requests more frequent renewals. A store that is also a lease store implements
// [LeaseJoiner], so that both kinds of client share locks. A store that cannot set Entry.Created should be a
// [Stopwatch], or the retention of a Once depends on the clients' clocks. A [Clock] confirms the end of a timed freeze. An
// [Evicter] and a [RemovalReporter] support breaking a lock while the store is out of space.
//
// # Restrictions
//
// A driver must not:
//
//   - retry after its context is done
//   - decide by itself to grant a lock
//   - share package-level state between connections
//   - report success when the store returned an error
//
// A driver does not compute deadlines or schedule renewals. Package recipes does both, in the same way for every
// driver.
//
// # Errors
//
// A driver reports [ErrGone], [ErrSessionOver], [ErrDenied], [ErrRefused], [ErrSessionFull], [ErrConflict] and
// [ErrClosed] by wrapping them. Any other error, except a context error, means that the backend was unreachable
// or did not respond.
package driver
