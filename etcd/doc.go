// Package etcd is the engine on etcd, version 3.4 or later.
//
// [Dial] connects by URL, [Open] works over the user's own client. Both give a
// *recipes.Client.
//
// # Layout
//
//	<root>/lock/<escaped name>/<lease>-<n>   an entry: JSON, bound to the lease
//	<root>/inbox/<lease>/<lease>-<n>         a notice: to a session, bound to its writer's lease
//	<root>/register/<escaped name>/value     a value: JSON, bound to nothing
//	<root>/session/<lease>                   a session, bound to its lease; which of its entries was last told to be the first
//	<root>/dedup/<lease>.<n>                 bound to the lease; its version keeps a request from creating an entry twice
//	<root>/tail/lock/<escaped name>          the last entry of a long or crowded queue
//
// Other recipes have prefixes of their own beside lock and register, in the same forms.
//
// A queue is ordered by create revision, and the first entry holds the lock. An
// entry's key is never used twice. Everything but values is bound to the session's
// lease, so nothing else stays when a client is gone.
//
// # Guarantees
//
// Those of package recipes. A session is a lease, renewed by calls whose start
// is known. An uncontended Lock and Unlock costs two commits and no read; a
// hand-off costs one watch event and one read, and a second read if the member that
// served the first lags behind. Where 8 or more take short turns, it costs a second event
// for the same waiter instead, and one waiter reads for up to 32. [Guard] makes
// transactions of the same etcd depend on a hold.
//
// # Non-guarantees
//
// A lease that an operator revokes is noticed through a watch: soon, but not
// before the next in line is granted the lock.
//
// # Time
//
// A lease has whole seconds, and the server can demand more than was asked for
// (by default at least 2 s). The TTL that the server granted counts.
//
// # Failure
//
// A change of leader restarts every lease, so a lock of a dead process can take
// up to a TTL longer to become free. Requests go to members that have a leader.
//
// A member that does not answer is left for another after 3 s, one that is cut off
// from the others when it has noticed: after three election timeouts. While the
// service has no space left, new entries are refused and old ones can be released.
//
// A session ends when it finds that etcd has lost confirmed writes, as in a restore from a backup. It checks
// when it reconnects. Until then a holder whose entry is not in the backup can overlap with another.
//
// # Access
//
// Without authentication, everybody who can connect may do everything. With it, a user
// needs permission to read and write below <root>/, and below the prefix of each
// MutexOptions.Path: the manual's page on etcd has the commands. Dial replaces auth tokens
// that have expired; see Open for its limits. A user whose permission is taken away can neither renew nor release:
// locks go with the TTL.
//
// # Compatibility
//
// With MutexOptions.Path set to the prefix that they use, a mutex and etcd's own
// concurrency.Mutex or "etcdctl lock" exclude each other.
package etcd

// Where things are:
//
//	etcd.go       Open and Dial; dial.go connects, with credentials.go for TLS and auth.go for passwords
//	  address.go  leaves a member that is cut off, where a load balancer hides the others
//	queue.go      a session's part in a queue, from Enter to Leave
//	  dedup.go    makes Enter idempotent
//	  names.go    saves Enter reading what the session has removed
//	  tail.go     saves Enter reading a long queue
//	  handoff.go  saves making watches, and reads, where sessions take turns
//	  successor.go  saves the read where many do
//	session.go    what else a driver.Session does; renew.go keeps its lease
//	  restore.go  ends a session whose writes a restore has undone
//	store.go      what needs no session, with register.go and watch.go
//
// layout.go has the names of keys, and errors.go says what an error means for the caller.
