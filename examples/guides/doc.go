// Package guides contains the Go code from the guides in docs/guides. Its tests run that code on
// the in-memory store.
package guides
