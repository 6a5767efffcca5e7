// Package throttle keeps a client's own requests from delaying its renewals or conflicting with each other:
//
//   - A [Scheduler] prioritizes the requests to a lease store.
//   - [EnterSlots] limits the concurrent requests to join queues.
//   - [UpdateGates] serializes the contending updates of one register.
//
// All three are safe for concurrent use. Mutual exclusion depends on none of them.
package throttle
