// Package election provides leader election among processes, and lets any process observe the leader.
//
// A candidate campaigns by joining a wait queue. Once elected, it leads until it resigns or its session
// ends. The leader can publish a value, such as its address, and update it while it leads.
//
//	e, err := election.New(client, "scheduler", nil)
//	…
//	err = election.Run(ctx, e, func(ctx context.Context, lead *election.Lead) error {
//		return schedule(ctx, lead.Term())
//	}, &election.RunOptions{Value: address, Again: true})
//
// An election is a lock whose holder publishes that it is the leader. "lockctl ls", "lockctl show" and the
// console list it with the kind "election". The leader and the holder of a [recipes.Mutex] with the same
// name exclude each other.
//
// To run an election on a lease store, such as Kubernetes, see [NewOnLeases], which describes the
// differences.
//
// # Guarantees
//
//   - There is at most one leader at a time, with the same guarantees as in package recipes: the context of
//     a [Lead] is canceled before the next candidate can be elected.
//   - The term is a fencing token: it increases with each new leader. Resources that the leader modifies
//     should reject writes with a lower term.
//   - A Lead exists only after the backend has confirmed, in a single write, that the candidate's queue
//     entry still exists and is marked as the leader. If the session expires during a campaign, the campaign
//     fails.
//   - Only elected candidates are reported as leaders. A candidate that is first in the wait queue but has
//     not yet confirmed its election is never reported.
//   - Observers always see "no leader" between two leaders. While the backend is unreachable, they see
//     "leader unknown" rather than a leader that may be stale.
//   - A resigning leader keeps its leadership until the work that it started with [Lead.Go] or [Run] has
//     returned. No other candidate is elected while that work drains.
//   - Candidates are elected in FIFO order if they all have the same priority. Otherwise, see
//     [Options.Priority].
//
// # Limitations
//
//   - A leader that is partitioned from the backend detects the loss before other processes do. They see it
//     as the leader until its session expires.
//   - A slow observer receives the latest leader and may skip intermediate ones. It never misses the final
//     state.
//   - Go cannot terminate a goroutine. If the work of an unhealthy leader ignores its context, the process must exit.
//   - A candidate with a higher priority does not preempt the current leader.
//   - Values and owners are written by other processes. Treat them as untrusted text.
//
// # Costs
//
// Campaigning and resigning together cost three commits and one read of the wait queue. That is one commit
// more than acquiring and releasing a lock, because the leader publishes its election.
//
// # Time
//
// See package recipes. [Leader.Since] comes from the leader's clock and is for display only.
//
// # Errors
//
// This package returns the errors of package recipes, [ErrNoLeader] and [ErrUnhealthy]. Closing the client ends its
// leadership immediately, even if work is still draining, so resign first.
//
// [recipes.ClientOptions.Trace] receives every campaign and term, including the reason for a loss.
//
// # Compatibility
//
// Every queue entry is stored as a JSON object. The leader's entry also contains the object
// "published.lead", with the fields "term" (a decimal string), "value" and "since". Elections do not
// interoperate with those of other libraries on the same backend.
package election
