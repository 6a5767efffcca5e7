// Package txstore implements [driver.Store] for databases that have atomic operations but no sessions or watches: SQL
// databases and Redis. A driver supplies the operations, as [Ops]. This package adds everything else, once for all of
// them: retries, waiting, watches and the removal of expired sessions.
//
// # Data model
//
// A backend stores three things next to the leases of its [driver.Leaser]:
//
//   - Sessions, each with a TTL and an expiry time. A session is expired once that time has passed by the
//     backend's clock. An expired session cannot be renewed, but its entries stay in their queues until a client that
//     notices them calls EndSession. There is no daemon. Readers don't skip those entries, unless they may not write,
//     because a renewal may still be committing. EndSession and Renew exclude each other, which decides that race.
//   - Entries, which belong to a session, and registers, which don't.
//   - A log of the changes in the last half minute or so, which watches read with a cursor.
//
// # Joint leases
//
// The entries of a lock's queue hold the lock's lease together, which excludes lease clients; see
// [driver.LeaseJoiner]. An entry is a member if its Lease equals the ID of the lock's lease. [Ops.Join] has the rules.
//
// The queue orders, and the lease excludes. The operation that adds an entry also joins the lease and draws the entry's
// fencing token, renewals of the session extend the lease, and the last member to leave releases it. A lock and unlock
// therefore cost two requests. If a lease client or a guarded transaction is in the way, the entry stays pending, and
// joins once it has reached the front.
//
// # Combined requests
//
// If a backend implements [Combiner], a busy client sends its concurrent operations in one request.
//
// # Work queues
//
// With [ItemOps], the server chooses the items for a worker, and a client claims, acknowledges and adds them in batches.
//
// # Notifications
//
// A backend may notify clients of changes, through a [Notifier]. Notifications are only hints. A client reads the backend
// before it acts on one, and polls without them, so a lost or forged notification can only cost time.
package txstore
