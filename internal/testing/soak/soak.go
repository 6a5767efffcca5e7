// Package soak tells the two levels of tests apart. The quick one, "make test", has every
// behaviour once. The other, "make soak", has it again where it rarely differs: on clusters,
// with more clients, under faults.
package soak

import (
	"os"
	"testing"
)

// Variable has a value in the environment of a soak.
const Variable = "SOAK"

// On reports whether this is a soak.
func On() bool { return os.Getenv(Variable) != "" }

// Only skips a test that is part of the soak alone.
func Only(t testing.TB) {
	t.Helper()
	if !On() {
		t.Skipf("part of the soak: %s=1, or make soak", Variable)
	}
}

// Or returns quick, or in a soak full: how many clients, rounds or servers a test has.
func Or[T any](quick, full T) T {
	if On() {
		return full
	}
	return quick
}

// Heavy marks a test that keeps the processors busy. It runs in parallel with others, except in a soak: there it
// is larger, and with the race detector it would starve tests that have short timeouts.
func Heavy(t *testing.T) {
	if !On() {
		t.Parallel()
	}
}
