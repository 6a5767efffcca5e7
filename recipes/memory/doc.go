// Package memory is an in-process store and its driver. Use it to test code that is built on package recipes
// without running a server. It also works with the fake clock of [testing/synctest], and serves as the
// reference implementation for driver authors.
//
// A [Server] acts as the backend: clients that share a Server compete for the same locks. A [Link] injects
// network faults between a client and the Server.
//
// # Guarantees
//
// The guarantees of package recipes apply among the clients of one Server.
//
// # Non-guarantees
//
// Nothing is persisted or shared with other processes.
package memory
