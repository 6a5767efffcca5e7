// Package dynamodb provides distributed locks and leader election on an Amazon DynamoDB table.
//
//	client, err := dynamodb.Dial(ctx, "dynamodb://eu-west-1/locks?ttl=15s", nil)
//	mutex, err := client.Mutex("jobs/daily", nil)
//
// # Guarantees
//
// The guarantees of [recipes.LeaseMutex] apply: a lock has one holder at a time, the holder learns of a loss
// before another client acquires the lock, fencing tokens increase, and only the holder can renew or release.
// Every change is a conditional write of one item, and every read is strongly consistent.
//
// # Expiry
//
// DynamoDB conditions cannot refer to a server clock. Instead, the item stores the holder's TTL, and every
// renewal changes the item's version. A waiter takes over once it has seen the same version for a full TTL,
// measured on its own monotonic clock. Its write is conditional on that version. Clocks therefore don't need to
// be synchronized, but they must run at about the same rate.
//
// As a result, a dead holder's lock becomes available up to one TTL after a client first reads it, and is listed
// as held until then. A client remembers the versions it has seen, so repeated TryLock calls also detect expiry.
// A single TryLock call waits out the TTL if the time of the last write suggests that the holder is dead.
//
// Versions sort in creation order, and a write applies only to an item with an older version. A delayed or
// duplicated renewal therefore cannot restore a version that a waiter has seen.
//
// # Limitations
//
//   - Waiters poll and are not served in FIFO order. Waiters in one process share their requests.
//   - A global table provides no mutual exclusion across regions. The client refuses one only if it may call DescribeTable.
//   - After a table is restored from a backup, fencing tokens continue from the restored values.
//
// # Table schema
//
// The table has a string partition key named "key" and no sort key. Items have these attributes:
//
//	key                  the lock name
//	ownerName            the lease ID
//	leaseDuration        the TTL in milliseconds, as a string
//	recordVersionNumber  increases with each write; ends with @ and the writer's time in milliseconds
//	isReleased           "1" when the lock is free
//	data                 the holder, as JSON in a binary attribute
//	fencingToken         the last fencing token, as a number
//
// The item remains after a release, to preserve the last fencing token. The first token is the client's time in
// microseconds, and each later token is one greater than the previous one.
//
// # Interoperability
//
// All attributes except fencingToken are those of the AWS DynamoDB lock client for Java. That client, and
// clients compatible with it, can share locks with this package on the same table. By default they replace an
// item when they acquire it and delete it when they release it (see withUpdateExistingLockRecord and
// withDeleteLock), which discards the last fencing token. The next token then starts from the current time again,
// and exceeds earlier tokens only if the clients' clocks are correct.
//
// The Go library dynamolock uses the same attributes but writes leaseDuration with a unit, such as "20s". This
// package respects dynamolock's locks and takes them over when they expire. However, dynamolock cannot parse a
// duration in milliseconds and fails on every item that this package has written. Use separate tables.
//
// # IAM permissions
//
//   - Locking requires dynamodb:GetItem and dynamodb:UpdateItem.
//   - Listing requires dynamodb:Scan.
//   - Creating the table with [Migrate] or [Dial] requires dynamodb:DescribeTable and dynamodb:CreateTable.
//
// A condition on dynamodb:LeadingKeys can restrict the names that an application may lock.
//
// # Costs
//
// Acquiring, renewing and releasing each cost one write. The first attempt on a held lock is a rejected write,
// which costs the same as a successful one. Later attempts cost one strongly consistent read each. A process polls
// once per LeaseOptions.Poll (one second by default) for all of its waiters. A client whose clock is behind that of
// the item's last writer may need one extra write. Listing scans the table, and Watch lists once per Poll.
//
// The AWS SDK retries throttled requests with backoff, for up to a quarter of the TTL. After that, Lock keeps
// trying and TryLock returns [recipes.ErrUnavailable]. Throttling is never reported as a held lock.
package dynamodb
