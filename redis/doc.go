// Package redis provides distributed locks and leader election on Redis 6.2 or later and on Valkey. It supports a
// single server, Redis Sentinel and Redis Cluster. It also implements Redlock, which provides locks on several
// independent servers.
//
//	client, err := redis.Dial(ctx, "redis://127.0.0.1:6379/0?ttl=15s", nil)
//	mutex, err := client.Mutex("jobs/daily", nil)
//
// # Guarantees
//
//   - The guarantees of [recipes.LeaseMutex] apply as long as the server does not lose an acknowledged lock: a lock
//     has one holder at a time, the holder learns of a loss before another client acquires the lock, fencing
//     tokens increase, and only the holder can renew or release.
//   - A lock always has an expiry. One script atomically acquires the lock and sets its fencing token and expiry.
//   - Fencing tokens come from a counter that never falls behind the server's clock. They keep increasing even
//     after data loss, unless the clock is set back.
//   - Waiters are notified of a release and also poll. On a lock that is released very frequently, they only poll;
//     see [recipes.LeaseOptions.Poll].
//
// # Limitations
//
//   - Replication is asynchronous. After a Sentinel or cluster failover, the new master may not have recently
//     acquired locks. Another client can acquire such a lock immediately, while the original holder continues
//     until its next renewal fails, at most a quarter of the TTL later.
//   - A restart can have the same effect. Without "appendfsync always", a server can lose the last second of
//     writes, or all of its data.
//   - In both cases, a resource that checks fencing tokens rejects the former holder, because the new holder's
//     token is greater. Without that check, two holders can work at once. If that is unacceptable, use etcd,
//     ZooKeeper or a SQL database.
//   - A partitioned master keeps granting locks to the clients on its side of the partition until it learns of the
//     new master. The server settings min-replicas-to-write and min-replicas-max-lag limit this period, but only from
//     Redis 7, because earlier versions do not apply them to scripts.
//   - Setting the server's clock forward expires locks early.
//   - A server under memory pressure can evict held locks. Set maxmemory-policy to noeviction.
//   - Waiters are not served in FIFO order.
//   - Redlock has no fencing tokens and makes additional assumptions. See [OpenRedlock] and
//     docs/reference/stores/redlock.md.
//
// # Key layout
//
//	jobs/daily                           the lock: a string that contains the lease ID; expires
//	{1234}lockctl:note:jobs/daily        the holder and its fencing token: a hash; expires
//	{1234}lockctl:token                  the last fencing token issued in this hash slot
//
// The number in braces is a hash tag that places all three keys in the same cluster slot. Only the token counters
// are permanent, and there are at most 16,384 of them. Releases are published on the channel
// lockctl:released:jobs/daily.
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
// With the prefix "locks:", a user needs the following ACL rules. The last line is needed only for Redis Cluster.
//
//	~locks:* ~{*}lockctl:note:locks:* ~{*}lockctl:token &lockctl:released:locks:* +@scripting +ping
//	+get +set +del +pexpire +pttl +hset +hmget +time +publish +subscribe +unsubscribe +scan +info
//	+cluster|slots +cluster|shards +command +asking
//
// Without access to the channel, waiters poll. The +info rule is needed only for Options.Warn. All prefixes share
// the fencing token counters, so any user who can write them can make other users' tokens jump.
//
// # Costs
//
// Acquiring, renewing and releasing each cost one round trip, which runs one script. Waiting uses a subscription,
// and all waiters of a client share one pub/sub connection. Listing scans every key on every master, and Watch
// lists once per LeaseOptions.Poll. Avoid both on a database that has millions of other keys.
//
// # Logging
//
// The go-redis library logs to standard error. Use its SetLogger function to change that for the whole program.
package redis
