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
package check
