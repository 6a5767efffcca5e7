// Package delivery is the conformance test for requests that arrive late, twice, or without a reply.
//
// Random faults rarely hit the one request that matters, so this test is systematic. A scenario is a
// short script for a few clients. The client under test, S, reaches the real server through a [Gate].
// The scenario runs once without a fault to record S's requests. It then runs again for each request,
// each [Fault], and each later step after which the fault can complete:
//
//	step     1: S lock    2: A lock    3: S unlock    4: A unlock
//	late     Enter is cut, S retries . . . . . . . . . ^ the original arrives
//
// Every run checks that
//
//   - no two clients have conflicting holds at the same time (exclusion),
//   - fencing tokens increase (token order),
//   - every waiter is granted the lock and every item is processed in the end (progress),
//   - a deletion removes no later version of a register, a late creation undoes no deletion, and
//   - nothing stays in the store, although all sessions are still alive (leftovers).
//
// Lease scenarios also check that a published value is never replaced by an older one, and that a broken
// lease is never renewed. A late acquire may block a lease store's lock, but only for one TTL.
//
// The scenarios for detached holds also cut the subject off after each of its requests; see [Severed]. The others must then get
// the hold by its ID, or release it, without the subject's help. Attached work counts as a holder until its context ends.
//
// Where the TTL can change with each renewal, two scenarios apply the faults to a renewal that shrinks it. They then
// disconnect the holder, to check that its deadline still precedes the store's expiry.
//
// Renewals and polls depend on timing, so a run may not repeat the request that its fault is meant for. Such a run is
// reported as inconclusive. The test fails if a scenario never gets one of its faults, or if over half of the runs
// are inconclusive.
//
// A driver provides a protocol adapter that presents each request to the gate, and calls [Run], or
// [RunLeases] for a lease store. By default, the test tries every write with every fault, at the steps most
// likely to matter. "make soak" tries every step.
package delivery
