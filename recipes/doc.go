// Package recipes provides distributed locks and other primitives, called recipes, that coordinate processes
// across machines. It also lets you inspect the holders and waiters of each. The package depends on no other
// module.
//
// Get a [Client] from a driver: etcd.Dial, zk.Dial, their Open counterparts, or memory.Open. The client
// creates recipes such as [Mutex], and acquiring a lock returns a [Hold].
//
//	client, err := etcd.Dial(ctx, "etcd://127.0.0.1:2379", nil)
//	…
//	defer client.Close()
//	mutex, err := client.Mutex("jobs/daily", nil)
//	…
//	err = mutex.Do(ctx, func(ctx context.Context, hold *recipes.Hold) error {
//		return run(ctx, hold.Token())
//	})
//
// # Recipes
//
//   - [Mutex], [RWMutex] and [Semaphore] are locks. [Multi] acquires several locks as a unit.
//   - [Latch], [Barrier] and [DoubleBarrier] make processes wait for each other.
//   - [Register] and [Counter] are shared values.
//   - [Group] tracks which processes are alive.
//   - [Once] runs an operation once per key and records the result.
//   - [Queue] distributes work items among workers.
//   - [Partition] divides shards among members.
//
// [Client.Objects] lists the objects that these recipes create, with their participants and stored state.
// [Client.Watch] streams changes to them.
//
// These recipes require a [Client], which runs on etcd, ZooKeeper, SQL databases and Redis. A [LeaseClient] provides
// only [LeaseMutex], but also runs on Kubernetes and DynamoDB.
//
// # Terminology
//
//   - A backend is one configured instance of a store, such as an etcd cluster.
//   - A session is a client's registration with the backend. It expires unless the client renews it within
//     its TTL (time to live).
//   - An entry is the record that represents a holder or waiter in a lock's wait queue. The backend deletes a
//     session's entries when the session ends.
//   - A hold is one acquisition of a lock. A hold that ends without being released is lost.
//   - A fencing token is a number that increases from one hold to the next; see [Hold.Token].
//   - A commit is one write to the backend. Costs are stated in commits, reads and watches.
//
// # Guarantees
//
//   - A mutex has at most one hold at a time, as ordered by the backend.
//   - As long as the process is running, a hold's context is canceled before the backend can grant the lock
//     to another owner. The deadline is computed locally from the time the last successful renewal was sent,
//     so enforcing it requires no reply from the backend.
//   - Each hold's fencing token is larger than those of all earlier holds.
//   - Waiters are served in FIFO order, as the backend received their requests. A release wakes one waiter,
//     or all readers at the head of the wait queue. Goroutines that share a [Mutex] count as one waiter.
//   - An abandoned wait leaves no entry behind. If the backend is unreachable, the client retries the removal
//     until it is confirmed or the session ends.
//   - [Hold.Unlock] never releases another owner's hold, however late or often it is called.
//
// # Non-guarantees
//
//   - A process that is paused, or whose clock runs at a different rate, can keep working after its hold is
//     lost, until it next checks its context. Only a resource that checks the fencing token can reject such
//     late work.
//   - An entry that is deleted directly in the backend, instead of with [Client.Break], is not noticed
//     immediately. A waiter finds out when its turn comes, and a holder within half of its TTL.
//   - Fencing tokens can repeat after the backend is restored from a backup.
//   - Locks are not reentrant. Lock returns [ErrDeadlock] if its context is derived from a hold of the same
//     lock. With an unrelated context, it blocks behind the caller's own hold.
//
// # Clocks
//
// Locks depend only on durations, never on another machine's wall clock. The timestamps in entries are
// informational.
//
// The client uses the local wall clock to detect that the machine was suspended. Because a jump can also mean
// that the clock was set, the client immediately asks the backend whether the session is still alive. Its
// holds are lost if no reply arrives within one eighth of the TTL.
//
// # Failure handling
//
// Use [errors.Is] to classify an error: see [ErrHeld], [ErrLost], [ErrUnavailable], [ErrDenied],
// [ErrInvalid], [ErrConflict], [ErrDeadlock], [ErrSessionFull], [ErrFull] and [ErrClosed]. [Retryable] reports
// whether a call is worth repeating.
//
// While the backend is unreachable, waiters keep waiting and holds remain valid for as long as the session
// can last, which is seven eighths of its TTL after the last renewal.
package recipes
