// Package simtime runs the conformance suites in simulated time, on stores that do no I/O.
package simtime

import (
	"testing"
	"testing/synctest"
	"time"
)

// Server is an optional interface for a suite's server.
type Server interface {
	// Simulated reports whether the store works under [testing/synctest].
	Simulated() bool
}

// InProcess is embedded in a server that is always simulated.
type InProcess struct{}

// Simulated implements [Server].
func (InProcess) Simulated() bool { return true }

// Run calls test with server. If that is a simulated [Server], the test runs in a synctest bubble instead, with a new server
// from start, because bubbles cannot share timers or channels.
func Run[S any](t *testing.T, server S, start func(testing.TB) S, test func(*testing.T, S)) {
	t.Helper()
	if s, ok := any(server).(Server); !ok || !s.Simulated() {
		test(t, server)
		return
	}
	Test(t, func(t *testing.T) { test(t, start(t)) })
}

// Test is like [synctest.Test], which however reports a skipped test as passed.
func Test(t *testing.T, test func(*testing.T)) {
	t.Helper()
	var inner *testing.T
	synctest.Test(t, func(t *testing.T) {
		inner = t
		test(t)
	})
	if inner.Skipped() {
		t.SkipNow()
	}
}

// Active reports whether the caller runs in a synctest bubble, whose clock starts in the year 2000.
func Active() bool { return time.Now().Year() == 2000 }

// Subtest is like t.Run. A bubble cannot have subtests, so there it logs the name and calls test with t.
func Subtest(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	if !Active() {
		t.Run(name, test)
		return
	}
	t.Log("subtest", name)
	test(t)
}

// Parallel is like t.Parallel, but does nothing in a bubble.
func Parallel(t *testing.T) {
	if !Active() {
		t.Parallel()
	}
}
