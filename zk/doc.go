// Package zk is the driver for Apache ZooKeeper 3.8 and later. It supports every recipe.
//
// [Dial] connects to a URL, and [Open] uses an existing go-zookeeper connection. Both return a [*recipes.Client].
//
// # Node layout
//
//	<root>/lock/<escaped name>                         a queue: a container node
//	<root>/lock/<escaped name>/_c_<uuid>-lock-<number> a queue entry: JSON, ephemeral, sequential
//	<root>/lock/<escaped name>/_c_<uuid>--de…-lock-…   the entry of a detached hold: persistent; see detach.go
//	<root>/inbox/<session>/…                           notices to a session, in the same format
//	<root>/register/<escaped name>/_c_<uuid>-value-…   a register value: JSON, persistent; has a sibling "present"
//	<root>/item/!/<escaped queue>/<escaped item name>  a work item's register; claims are grouped alike; see folder.go
//
// Other recipes use the same formats under their own nodes, next to lock and register.
//
// The server assigns sequence numbers to entries, and the first entry holds the lock. Each entry has a new UUID, so
// the driver can find a node whose creation was not acknowledged, and a delayed request cannot affect another
// entry. The server deletes a container some time after it becomes empty. By default, it deletes at most 10,000 per minute,
// so a client from [Dial] that keeps using new names deletes their containers itself.
// The UUID of a semaphore's or reader's entry has version 8 and starts with a tag, which saves reading the entry.
// A UUID with the variant digit "e" announces that a release creates and deletes the node <entry>-released in the same
// transaction, which lets Client.Follow distinguish it from a lost session.
//
// Revisions, from which fencing tokens are derived, are zxids. Unlike sequence numbers, zxids keep increasing after
// a container is deleted. They also order entries that have the same sequence number, which happens once the
// counter reaches 2147483647.
//
// # Guarantees
//
// All guarantees of package [recipes] apply. The driver renews the session with sync requests, which involve the
// ZooKeeper leader. Pings would prove nothing, because a partitioned server still answers them. [Guard] makes a
// ZooKeeper transaction (a Multi request) on the same ensemble conditional on a hold.
//
// Clients expire detached holds. They need the leader's clock and their own to agree, or must have seen the hold go
// unrenewed for its longest duration, so one wrong clock never ends a hold early.
//
// # Costs
//
// An uncontended Lock and Unlock cost two writes and one read. A handoff costs one watch event and one read.
// The first entry of a queue also creates its container, in the same write. The client guesses from its recent calls whether
// the container exists, and a wrong guess costs a round trip and a write. With [Open], a missing container costs two of each.
// To rule out a deposed leader, reading a register, counter, latch, barrier or group costs an empty commit, as does Client.Objects.
// Renewing or releasing a detached hold takes two round trips and one write, or more round trips with [Open].
//
// A client's first use of a work queue costs one round trip, which looks for items that v0.2.0 has stored.
//
// Work queues, partitions and most calls to Client.Watch watch many nodes at once. They use recursive watches on an
// extra connection, which the client's watches share, and read changed nodes in batches, at most 100 times per
// second. A watch that covers several kinds of objects uses a second extra connection. Large listings also use an
// extra connection, so that they do not delay renewals.
//
// The driver falls back to the session's connection in these cases:
//
//   - The server is older than ZooKeeper 3.6, or uses WatchManagerOptimized.
//   - The client was created by [Open].
//   - A watch covers nodes that the client is not allowed to read.
//   - The server accepts no more connections from this host.
//
// The fallback sets a watch on every kind, queue and entry, and each work queue item counts as a queue. It lists a
// queue again after each change, up to 100 times per second. The first use of a lock changes the list of all locks,
// which is reread after a delay of 10 ms plus, if there are many locks, 5 µs per lock. The same applies to the items of
// a work queue. The fallback limits its requests in flight, and is suitable for a few thousand objects.
//
// # Limitations
//
//   - A session can have about 10,000 entries, or fewer if the root or the names are long. Beyond that, calls fail
//     with [recipes.ErrSessionFull]; see [Options.MaxSessionBytes].
//   - go-zookeeper cannot remove a watch. With [Open], a canceled wait or watch therefore leaves its watches in the client
//     and on the server until their nodes change. Later calls reuse them. [Dial] removes unused watches within 2 s.
//   - Client.Watch and Client.Objects return [recipes.ErrDenied] if their filter covers an object that the client may not read,
//     or a kind whose parent node it may not read.
//   - An unreadable entry counts like any other, but is shown without its contents. Client.Watch can report it up
//     to 30 seconds late, plus 20 ms for each object of its kind.
//   - On a client of the ensemble's leader, or of a deposed one, TryLock, Client.Inspect and watches can see stale locks. That
//     does not affect mutual exclusion.
//
// # TTL
//
// The effective TTL is three quarters of the session timeout that the server granted, because a follower reports
// session activity to the leader with a delay. That delay is up to half a ZooKeeper tick (tickTime), and the
// shortest timeout is two ticks. Don't set minSessionTimeout below two ticks, and use the same value on all
// servers. With [Open], the session timeout is taken from Options.TTL.
//
// The driver renews the session 12 times per effective TTL. If a renewal is late by more than about a sixth of the
// effective TTL, a follower's crash could hide too much activity from the leader, so the client reconnects, which
// renews the session on the leader itself. With [Open], renewals instead fail for up to a third of the effective TTL.
//
// # Failures
//
// When the connection breaks, the session survives, and holds remain valid until their deadlines. The client
// connects to the next server, resolves lost replies by looking up node names, and restores its watches. It also
// switches servers if the current one answers neither a renewal nor a ping in time. With Options.DisconnectIsLoss, a broken
// connection ends the session instead.
//
// A server can also respond, but lag. Each connection therefore syncs about as often as a session is renewed. If any reply
// is overdue, which is after 250 ms with the default TTL, the client opens and closes a session on every server, and moves if
// another is clearly faster than its own. Register writes in flight finish first. While no server is better, those comparisons
// become as rare as 4 to 8 per TTL. A connection that uses [Dialer] cannot compare servers, so it tries the next one once.
//
// Close ends a session that Dial created, using another connection if the current server does not respond. On a
// connection that was passed to Open, Close only removes the client's entries.
//
// When a session expires, go-zookeeper normally starts a new one on the same connection. Dial prevents this, so each
// connection has one session. With Open, the driver accepts a reply only if the session has not changed since the
// request, and deletes any node that was created in a newer session.
//
// # Authentication and ACLs
//
// Without a user, any client that can connect can read, modify and delete every node that the driver creates, even
// with mTLS. With a user, only that user and those in the ACL of the recipe's node have access:
//
//	zk://ann@zk1:2281/locks?tls=true
//
// ACLs are not based on client certificates, because hosts with different certificates could then not share locks.
//
// ZooKeeper accepts any user name and password. A wrong password shows up as [recipes.ErrDenied] when a node's ACL
// rejects a request. Give each application its own root and permission to create nodes below it. Existing nodes keep
// their ACLs, so a client with a user refuses an open root; docs/reference/stores/zookeeper.md explains how to restrict it.
//
// # Interoperability
//
// To share a lock with another library, set MutexOptions.Path to the path that the library uses. This works with
// Curator's InterProcessMutex, go-zookeeper's Lock, and kazoo's Lock with extra_lock_patterns=["-lock-"]. The driver
// ignores child nodes with other names.
//
// Those libraries don't all exclude each other: Curator ignores kazoo's nodes, and go-zookeeper ignores any node
// whose name it cannot parse.
package zk

// Source files, from the top layer down:
//
//	zk.go, guard.go       the exported API
//	session.go            driver.Session; renew.go and activity.go prove that the session is alive
//	  queue.go            wait queue operations, from Enter to Leave
//	  resolve.go          recovery from a lost reply to a create request
//	  batch.go            enters or leaves many queues in one transaction
//	  container.go        creates and deletes the containers of queues
//	  once.go             combines the requests for a key of a Once
//	  release.go          marks releases for observers
//	  handoff.go          saves a listing on contended locks and for new leaders
//	  budget.go           limits the total size of a session's ephemeral paths
//	store.go              driver.Store: opens ZooKeeper sessions, and closes the unclaimed ones
//	  list.go, register.go  List and Swap; reader.go reads queues for them and for Watch
//	  current.go          checks that the server of a session is current
//	  catchup.go          makes the server catch up before a read
//	  register_swap_batch.go  writes many work items in one transaction
//	  requestlimit.go     keeps all batches below jute.maxbuffer, and headroom.go within hard quotas
//	  detach.go, find.go  detached holds; reap.go removes them, and expiry.go decides when
//	  bulk.go             List for many queues; window.go limits the reads on the session's connection
//	  watch.go            Watch: tree.go and treecache.go use a recursive watch, and nodewatch.go one watch per node
//	  nodewatch_folder.go finds the queues for that, and nodewatch_long.go follows a long one
//	  sideconn.go         the connection that recursive watches and bulk reads share
//	zksession.go          one ZooKeeper session, with cancelable requests; watchset.go holds its watches
//	conn.go               a go-zookeeper connection and its calls in flight
//	internal/wire         the parts of the protocol that go-zookeeper lacks
//
// layout.go defines node names, and folder.go groups those of work queues. flat.go handles the items of earlier versions, and
// errors.go classifies errors.
