// Package recipetest is the conformance suite for coordination store drivers. It checks a driver's behavior,
// fault tolerance and request costs against a real server. A driver's test calls [Run] with a function that
// starts a [Server].
//
//	func TestConformance(t *testing.T) {
//		recipetest.Run(t, recipetest.Limits{CycleCommits: 2}, startServer)
//	}
//
// Most tests share one server and run in parallel, each under its own root. Tests that restart the server or
// measure costs start their own. Sessions have a TTL of 10 minutes, except in the tests that wait for a renewal or
// an expiry, which "go test -short" skips.
package recipetest
