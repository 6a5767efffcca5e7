// Package redis runs the recipes on Redis 6.2 or later and on Valkey.
//
// [Dial] and [Open] return a client for every recipe. On Redis Cluster, the prefix needs a hash tag.
//
//	client, err := redis.Dial(ctx, "redis://127.0.0.1:6379/0?ttl=15s", nil)
//	mutex, err := client.Mutex("jobs/daily", nil)
//
// [DialLeases] and [OpenLeases] return a lease client, which has only mutexes and elections, needs fewer permissions, and also
// spreads locks over a cluster. The two kinds of client exclude each other. [DialRedlock] provides locks on several
// independent servers.
//
// # Guarantees
//
// The guarantees of each recipe apply as long as the server does not lose an acknowledged write. In addition:
//
//   - A lock always has an expiry. One script atomically acquires the lock and sets its fencing token and expiry.
//   - Fencing tokens and register versions never fall behind the server's clock. They keep increasing even after
//     data loss, unless the clock is set back.
//   - Unless [Options.Accept] names the risk, a server that evicts keys is refused, and a replica must confirm each grant,
//     renewal, claim and stored value. A server without an append-only file grants no lock just after its start, and is refused for lasting data.
//   - A watch detects that the server has lost writes, and starts again from the current state.
//
// # Limitations
//
//   - A failover or restart can undo acknowledged writes. Replication is asynchronous, and without "appendfsync
//     always", a restart can lose the last second of writes. A job can then run a tick again, a queue
//     item can vanish or be delivered again, a value can revert, and a rate limiter can forget spent tokens. If that
//     is unacceptable, use etcd, ZooKeeper or a SQL database.
//   - A lock can have two holders after the promotion of a replica that had not confirmed it, or if the append-only file is
//     lost. A resource that checks fencing tokens rejects the former holder, because the new holder's token is greater.
//   - A partitioned master grants locks again once it has disconnected its replicas, by default after a minute. The server
//     setting min-replicas-to-write prevents that, but only from Redis 7, because earlier versions do not apply it to scripts.
//   - Setting the server's clock forward expires locks early.
//   - Lease clients do not serve waiters in FIFO order, and ignore freezes.
//   - Redlock has no fencing tokens and makes additional assumptions. See [OpenRedlock] and
//     docs/reference/stores/redlock.md.
//
// # Key layout
//
//	jobs/daily                           the lock: a string that contains the lease ID; expires
//	{1234}lockctl:note:jobs/daily        the holder and its fencing token: a hash; expires
//	{1234}lockctl:token                  the last fencing token issued in this hash slot
//	{0}lockctl:recipes:PREFIX#…          sessions, wait queues, values and recent changes; unused by lease clients
//
// The number in braces is a hash tag that places the first three keys in the same cluster slot. The token counters are
// permanent, and there are at most 16,384 of them. Releases are published on the channel lockctl:released:jobs/daily,
// and changes of recipes on lockctl:hints:jobs/daily.
//
// # Interoperability
//
// The lock key has the same format as one created by "SET key id NX PX". This package can therefore share locks
// with redsync, redislock and similar libraries, provided that Options.Prefix followed by the lock name equals
// their key. Those libraries don't publish releases or store holder metadata, so waiters detect their releases by
// polling and cannot identify their holders.
//
// A key of another type (such as Redisson's hash) or a key without an expiry also blocks the lock of that name.
// Break refuses to delete such keys, because they may be application data.
//
// # ACL permissions
//
// docs/reference/permissions.md lists the ACL rules. Without access to the channels, waiters poll.
//
// # Costs
//
// Acquiring, renewing and releasing each cost one round trip, which runs one script. A client that locks
// also sends INFO every 10 seconds. Waiting uses a subscription,
// and all waiters of a client share one pub/sub connection. Recipes are indexed, and large reads are paged.
// However, a listing that includes locks scans every key on every master to find the leases, and a Watch of such a
// listing does so once per LeaseOptions.Poll. Avoid both on a database that has millions of other keys.
//
// # Logging
//
// The go-redis library logs to standard error. Use its SetLogger function to change that for the whole program.
package redis
