// Package soak selects between two levels of tests. "make test-all" checks each behavior once. "make soak"
// repeats the checks in configurations that rarely differ: on clusters, with more clients and under faults.
package soak

import (
	"os"
	"testing"
)

// Variable is the environment variable that enables soak tests when it is not empty.
const Variable = "SOAK"

// On reports whether soak tests are enabled.
func On() bool { return os.Getenv(Variable) != "" }

// Only skips the test unless soak tests are enabled.
func Only(t testing.TB) {
	t.Helper()
	if !On() {
		t.Skipf("soak test: set %s=1 or run make soak", Variable)
	}
}

// Or returns full if soak tests are enabled, and quick otherwise. Use it for numbers of clients, rounds or servers.
func Or[T any](quick, full T) T {
	if On() {
		return full
	}
	return quick
}

// Heavy marks a CPU-intensive test. It runs in parallel with other tests, except in a soak run, where its larger size
// and the race detector would starve tests that have short timeouts.
func Heavy(t *testing.T) {
	if !On() {
		t.Parallel()
	}
}
