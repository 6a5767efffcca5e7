// Package introspect gives the conformance suite access to client state that the public API does not expose. Package recipes
// sets the variables during its initialization.
package introspect

// PendingJoins returns the number of calls on a *recipes.Client that wait for the reply to a request to join a queue. It is
// safe for concurrent use.
var PendingJoins func(client any) int
