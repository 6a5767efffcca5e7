// Package check verifies that a recorded history satisfies the guarantees of the recipes.
//
// All events are ordered by the machine's monotonic clock. A hold starts when its process records the grant.
// It ends when the process records that it is about to release the lock or that the lock was lost.
//
// A process that is paused, killed or starved of CPU cannot detect that it has lost a lock, which is why
// fencing tokens exist. Overlaps during such periods are counted and reported, but they are not violations.
// docs/design/testing.md lists all permitted overlaps.
//
// If an operation's outcome is unknown, because the reply was lost or the process was killed, the checks
// assume that it may have taken effect at any time after the request.
//
// # Checks
//
// A [Violation] names one of these checks. The harness and the workers perform some of them, and record the result.
//
//   - exclusion: at a grant, every earlier holder's context is canceled. Semaphores stay within their limits.
//   - overlap: after BreakNow or a terminated session, the holder stops within one TTL of the next grant.
//   - tokens, terms: fencing tokens and election terms increase.
//   - fence: a holder whose write is rejected either knows that it lost the lock or was paused.
//   - model: register and lock histories are linearizable.
//   - items: every accepted item is processed at least once, by one worker at a time, and is acknowledged once.
//   - limits: limiters admit at most burst + rate × window.
//   - counter, ticks: an increment is applied, and a tick starts, at most once.
//   - once: all callers receive the same result until it expires, and later callers never receive a replaced one. With
//     retention by age, a key runs again only if the caller crashed or lost its session before it recorded the result.
//   - group, round: every live member appears in its group, and every double-barrier round has the required size.
//   - barrier, latch: no process passes a closed barrier or latch.
//   - expiry, seized, asked, broken: holders detect an expired session or a break within one TTL, with the correct cause.
//   - freeze: no lock is granted between the return of a freeze and the start of its removal.
//   - deadlock: no deadlock is reported among nested locks whose cycles always resolve.
//   - errors: errors.Is can classify every error.
//   - liveness, worker, left, goroutines, close: clients make progress, no worker exits unexpectedly, and nothing leaks.
//   - console, memory: the console always responds, its responses are bounded, and no process grows without limit.
//   - stream: after each fault, a new lock appears on a console WebSocket that stays open throughout.
//   - survival: in the stock profile, a fault interrupts no client other than its target.
//   - current: in the stock profile, a sick follower fails no call, and delays no waiter or observer by half a TTL.
//   - activity: the run performed enough operations for the other checks to be meaningful.
//
// The simulator omits console, memory, stream and survival, and adds these:
//
//   - cause: only a break, MaxHold or a fault that affects the process causes a lost hold or ErrUnavailable.
//   - cancel: a call to acquire returns promptly at its deadline. Detached holds, jobs, Once and double barriers may
//     clean up first.
//   - builds, superseded: granted build numbers decrease only in a rollback, and only a higher number that was requested
//     for the same lock supersedes a caller.
//   - id, retry: an ID has at most one detached hold, and a further call with the ID promptly returns that hold.
//   - canceled: after a cancellation, only a concurrent or later call can have an entry with the ID.
//   - attach: an attached hold's context ends by its deadline, and not without a cause. The exclusion check requires the
//     hold to last until that deadline.
//   - work: an attached hold's context is canceled before the next grant, even after a break or another process's release.
//   - stranded: a failed call without an ID removes its hold or returns the key. A call with an ID gets any hold that the
//     store has for that ID, even if no call has reported it.
//   - evicted: a waiter whose ID was canceled acquires nothing, and does not mistake its eviction for an outage.
//   - order: the callers of the lock API get a lock in FIFO order, even across freezes and replicas.
//   - final: after a caller's release by ID has succeeded, none of its earlier requests leaves a hold.
//   - expired: a waiter removes the expired hold ahead of it within half a second, plus the error of a wrong clock.
//   - listed: Inspect never lists a holder of a reader/writer lock as a waiter.
//   - multi: the context of a MultiHold is canceled when any of its holds ends.
//   - trace: each traced wait, hold and session ends exactly once.
//
// A new recipe needs a check here, a workload in package worker, and an operation kind in package history.
package check
