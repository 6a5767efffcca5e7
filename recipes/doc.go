// Package recipes provides distributed locks, work queues and other primitives, called recipes, that
// coordinate processes across machines.
//
// Import the driver for your store, get a client, create a recipe, and use it:
//
//	client, err := lockctl.Dial(ctx, "etcd://127.0.0.1:2379", nil)
//	…
//	defer client.Close()
//	mutex, err := client.Mutex("jobs/daily", nil)
//	…
//	err = mutex.Do(ctx, func(ctx context.Context, hold *recipes.Hold) error {
//		return run(ctx, hold.Token()) // ctx is canceled if the lock is lost
//	})
//
// # Start here
//
// Most programs need only these ten names:
//
//   - [Client] is the connection to a store. Create one per process, and close it when you are done.
//   - [Mutex] is an exclusive lock. Its Do method acquires the lock, calls a function and releases the lock.
//     [TryDo] does the same for any lock, but limits the wait.
//   - [Hold] is one acquisition of a lock. Its context is canceled if the lock is lost, and its fencing token
//     lets a resource reject the late writes of an earlier holder.
//   - [RWMutex] is a lock for many readers or one writer.
//   - [Semaphore] is a lock for a limited number of holders.
//   - [Queue] distributes work items among workers, with retries and dead letters.
//   - [Register] is a shared value that processes can watch and update atomically.
//   - [ErrHeld] means that another owner holds the lock.
//   - [ErrLost] means that a hold ended before it was released, so another owner may have the lock.
//   - [ErrUnavailable] means that the store is unreachable or could not serve the request.
//
// Leader election, scheduled jobs and rate limits use the same client, and are in packages election, job and
// ratelimit.
//
// # Getting a client
//
// This package depends on no other module. Each store has a driver package, which returns one of three clients:
//
//   - A [Client] runs every recipe. Call lockctl.Dial, Dial in package etcd or zk, or Dial in package
//     postgres, mysql, sqlite or redis. For unit tests, memory.Open needs no server.
//   - A [LeaseClient] provides only [LeaseMutex], which is not FIFO and ignores freezes. Dial returns one for
//     Kubernetes, DynamoDB, SQL databases and Redis.
//   - An [UnfencedClient] is a lease client without fencing tokens, for Redlock.
//
// They are separate types so that using a feature that the store lacks is a compile error.
//
// # More recipes
//
//   - [Multi] acquires several locks as a unit, and [Pool] acquires whichever of them is free first.
//   - [Client.AcquireDetached] acquires a lock that outlives the process, as in a CI pipeline.
//   - [Once] runs an operation once per key and records the result.
//   - [Counter] is a shared integer.
//   - [Group] tracks which processes are alive, and [Partition] divides shards among them.
//   - [Latch], [Barrier] and [DoubleBarrier] make processes wait for each other.
//
// To collect logs, metrics or spans from any recipe, give the client a [Trace].
//
// # For operators' tools
//
// About a third of the package serves tools such as the lockctl command and the console. Applications can
// skip these names:
//
//   - Listing: [Client.Objects], [Client.Inspect] and [Client.Watch], with [Object], [Entry], [Kind], [Change],
//     and [State] and its implementations.
//   - Diagnosis: [Client.Explain], [Client.Deadlocks], [Client.Probe] and [FindNestedWaits].
//   - Intervention: [Client.Ask], [Client.Break], [Client.Freeze] and [Client.Remove].
//   - History: [Client.Follow], with [Event] and [HoldRecord].
//   - Audit log: [Client.NoteAct], [Client.Acts], [Client.RecentActs] and [Client.WatchActs], with [Act].
//
// # For authors of drivers and recipes
//
// A driver implements the interfaces of package [driver], and calls [NewClient], [NewLeaseClient],
// [NewBridgedClient] or [NewUnfencedClient], and then [Client.Prepare]. [Hold.Pin] gives it
// the stored entry of a hold.
//
// A recipe in another package can build on [NewRegisterIn], [Snapshot], [Mutex.LockBy], [Hold.Waiters],
// [Hold.Probed], [Client.MarkPresent] and [Client.Warn].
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
