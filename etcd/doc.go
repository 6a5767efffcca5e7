// Package etcd is the driver for etcd 3.4 and later. It supports every recipe.
//
// [Dial] connects to a URL, and [Open] uses an existing etcd client. Both return a [*recipes.Client].
//
// # Key layout
//
//	<root>/lock/<escaped name>/<lease>-<n>   a queue entry: JSON, attached to the lease
//	<root>/inbox/<lease>/<lease>-<n>         a notice to a session, attached to the sender's lease, or its own for a break
//	<root>/register/<escaped name>/value     a register value: JSON, without a lease
//	<root>/register/!/<escaped name>         a tombstone, which keeps a delayed request from recreating the value
//	<root>/register/!                        replaces the tombstones, after about 1,000 deletions
//	<root>/session/<lease>                   a session; records which of its entries was last notified of being first
//	<root>/session/<lease>.<n>               its version prevents a request from creating an entry twice
//	<root>/session/<lease>+<extra lease>     marks an extra lease, which has up to 64 entries of an ordinary user's session
//	<root>/session/<lease>.until             confirms that the expiry in a detached entry's value may be enforced
//	<root>/tail/lock/<escaped name>          the last entry of a contended queue
//
// Other recipes use the same formats under their own prefixes, next to lock and register.
//
// A queue is ordered by create revision, and its first entry holds the lock. Entry keys are never reused. Every
// key except those of registers is attached to a session's lease, so a dead client leaves nothing else behind.
// A detached hold keeps its session's ID in its keys, but attaches them to a lease of its own.
// A cluster has up to two permanent leases: 006c6f636b63746c measures the retention of a Once, and 006c6f636b63746d
// distinguishes it from other clusters.
//
// # Guarantees
//
// All guarantees of package [recipes] apply. A session is an etcd lease, and the driver knows when each renewal
// request started. [Guard] makes a transaction on the same cluster conditional on a hold.
//
// If an operator revokes a lease, the holder finds out through a watch. This is fast, but the next waiter may
// acquire the lock first.
//
// # Costs
//
// An uncontended Lock and Unlock cost two commits and no reads. A handoff costs one watch event and one read, plus
// a second read if the etcd member that served the first is lagging. When 8 or more clients contend with short
// holds, the next waiter receives a second event instead of making that read, and one waiter reads the queue on
// behalf of up to 32 waiters.
//
// After a long wait, the client reads the freezes at the same time. A candidate's read also has the other candidates' priorities.
// A Once with a retention looks up a new key in the transaction that locks it, and unlocks it in the one that records its result.
//
// A hold that is older than an eighth of the TTL costs one read and one watch. An idle client that has a session or a watch
// sends one read per renewal interval. With several endpoints, a client from [Open] sends one to each member.
//
// When a session exceeds 64 entries, one request determines whether its user has the root role. If not, each further 64 entries cost
// a lease, because etcd would otherwise authorize all of the session's keys for each new one.
//
// The driver acquires a free lock as a detached hold with two commits. A renewal with the original duration costs a
// keepalive and a concurrent read, and then one commit. A release costs one commit, and another in the background.
// While a client writes or expires detached holds, it sends GET /version to each endpoint every 5 minutes. If none
// answers, it sends GET /members to the peer URLs.
//
// With several addresses, Dial also sends one request to each of them, concurrently with its first read.
//
// Each new keepalive stream costs one MemberList request in the background, which detects a gRPC proxy. Through a
// proxy, each renewal also reads the lease's remaining time.
//
// # TTL
//
// etcd leases last a whole number of seconds, and the server enforces a minimum (2 s by default). It never grants
// less than was requested. The driver uses the TTL that the server granted.
//
// # Failures
//
// An etcd leader change restarts the TTL of every lease, so a dead process's lock can take up to one additional
// TTL to become free. Clients then enforce the expiry of a detached hold, once both their own clock and a member's
// have passed it. See docs/reference/stores/etcd.md.
//
// A client from [Dial] is connected to one member at a time. While it is idle, and when a request has waited for 250 ms,
// the driver sends that member a linearizable read. After another 250 ms, it sends the same read to the other members, and
// moves to one that completes it first and can renew a lease. A client from [Open] uses all members, and the driver routes its
// requests and watches around those that are slower in the same way. While such a client can reach no member, the driver resets
// its gRPC connection backoff, at most once per second. A request that was lost in an election is retried as soon as there is
// a new leader.
//
// While etcd is slow but responds, the checks back off, and the timeout of a request grows from 3 s to at most 24 s. Clients
// from [Open] that use the same etcd client, root and TTL share their checks.
//
// While etcd is out of space, new entries are rejected, but held locks can still be renewed, released and broken.
// Early 3.4 releases, such as 3.4.16, then also reject requests to delete a value.
//
// On reconnecting, a session checks whether etcd has lost acknowledged writes, as it does when it is restored from
// a backup. If so, the session ends. Until that check, a holder whose entry is missing from the backup can overlap
// with a new holder.
//
// # Authentication and permissions
//
// Without authentication, any client that can connect has full access. With authentication, the user needs read
// and write permission on <root>/ and on the prefix of each MutexOptions.Path. See docs/reference/stores/etcd.md
// for the commands. If the permission is revoked, the client cannot release its locks. Recent servers also reject its
// renewals, so the locks expire after the TTL. Older ones, such as 3.4.16, keep them until the client is closed.
//
// [Dial] refreshes expired auth tokens. A client passed to [Open] cannot always do so.
//
// # Interoperability
//
// The driver uses the same kind of queue as etcd's concurrency package, but does not build on concurrency.Session. A
// holder must stop before the server can expire its lease, so its deadline has to count from the time at which a renewal
// was sent. A Session only reports the replies, which can be delayed for any length of time. Its Mutex also has one key per
// session, so two goroutines that share a Session would both hold the lock.
//
// To share a lock with a concurrency.Mutex or "etcdctl lock", set MutexOptions.Path to the prefix they use. See
// https://github.com/lockctl/lockctl/blob/main/docs/guides/migrating.md#curator-and-etcds-concurrency-package.
package etcd

// Source files:
//
//	etcd.go         Open and Dial; dial.go connects, using credentials.go for TLS and auth.go for passwords
//	  connection.go moves the connection from one member to the next
//	  clusterid.go  keeps it away from the servers of other clusters
//	  health.go     decides when to check a member; lag.go does so for an idle client
//	  check.go      the rule for leaving one; check_own.go applies it for Dial, and check_shared.go for Open
//	  overload.go   lengthens timeouts and pauses while etcd is slow
//	  router.go     keeps a caller-supplied client away from sick members; reconnect.go resets its backoff
//	queue.go        a session's queue operations, from Enter to Leave
//	  dedup.go      makes Enter idempotent
//	  batch.go      enters or leaves many queues in one transaction; txnlimit.go learns how many
//	  once.go       combines the requests for a key of a Once
//	  names.go      lets Enter skip the session's deleted keys
//	  tail.go       lets Enter avoid reading a long queue
//	  handoff.go    reuses watches, and avoids reads, under continuous contention
//	  successor.go  avoids the read after a handoff in a crowded queue
//	session.go      the session's lifecycle; renew.go renews its lease
//	  leases.go     spreads an ordinary user's entries over more leases
//	  restore.go    ends a session whose writes were undone by a restore
//	  watch_resume.go keeps its watches from resuming far in the past
//	  verify.go     detects entries that another client has deleted
//	detach.go       finds and extends detached entries; detach_create.go and detach_remove.go add and remove them
//	  detach_lease.go  chooses and renews their leases
//	  detach_expiry.go enforces their expiry after an election, using a member's clock from clock.go or clock_peer.go
//	store.go        operations that need no session, along with register.go, count.go, watch.go and follow.go
//	  list.go       reads a scope in pages
//	  backlog.go    reads past changes in steps
//	  register_batch.go writes many work items in one transaction
//	  register_lost.go determines the outcome of a write that got no reply
//	  stopwatch.go  measures elapsed time
//	authorize.go    makes older servers check the permissions of nested transactions
//	layout.go       key names
//	errors.go       maps etcd's errors to those of package driver
