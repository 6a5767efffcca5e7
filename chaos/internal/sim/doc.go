// Package sim runs the workloads and checks of the chaos tests in one process, in simulated time, on in-memory stores. See
// docs/design/testing.md.
//
//	worker.Process -> recipes -> a profile's driver -> link (network faults) -> the profile's server -> recipes/memory
//	worker.Process -> recipes -> internal/txstore -> link -> txmem
//
// A profile imitates etcd, ZooKeeper or a store without optional interfaces; see the profile_*.go files. When a driver gains an
// optional interface, add it to its profile and to [Paths].
//
// A seed determines the [Scenario] and the choice of faults. It does not determine goroutine scheduling or the jitter of
// retries, so two runs of one seed differ in their details.
//
// Simulated time stops while any goroutine waits for a mutex. A run therefore panics if the code under test holds a contended
// mutex during a request or a sleep.
//
// In a history, w2.3 is worker 2 after two restarts. Each worker freezes its own prefix of the locks' names, such as
// zero-degr*. A panic ends all runs without a history, and the first line of its stack trace shows the seed.
//
// To simulate another way to acquire a lock, add it to ways in worker/combined.go.
package sim
