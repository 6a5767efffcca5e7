// Package tier keeps a test out of the runs that cannot afford it.
//
// "go test -short" runs the unit tests and the simulations, which need nothing but Go. Plain "go test" adds the tests
// that need a server or another program, or that take long. Package soak adds a third tier. The make targets run
// the tests that call [RealTime] last.
package tier

import (
	"os"
	"testing"
)

// Long skips the test under "go test -short". The helpers that start a server or a browser call it, so a test needs it
// only if it is slow for another reason.
func Long(t testing.TB) {
	t.Helper()
	if testing.Testing() && testing.Short() { // the benchmark command starts servers too, and has no test flags
		t.Skip("long test: run it without -short") // tools/remaining.sh recognizes the prefix
	}
}

// Missing skips a test because something that "make setup" installs is missing. If the environment variable CI is set,
// it fails the test instead, except under "go test -short".
func Missing(t testing.TB, reason error) {
	t.Helper()
	Long(t)
	if os.Getenv("CI") != "" {
		t.Fatalf("%s%v", unavailable, reason)
	}
	Unavailable(t, reason.Error())
}

// Unavailable skips a test that this machine cannot run, even in CI. The make targets end with a list of the reasons, so
// reason should be one line that makes sense alone.
func Unavailable(t testing.TB, reason string) {
	t.Helper()
	t.Skipf("%s%s", unavailable, reason)
}

// NotInjected ends a test whose fault never fired. The make targets list it as inconclusive. The caller must fail unless
// another test has injected an equivalent fault.
func NotInjected(t testing.TB, reason string) {
	t.Helper()
	t.Skipf("%s%s", notInjected, reason)
}

// The markers by which tools/stages recognizes these skips.
const (
	unavailable = "cannot run here: "
	notInjected = "fault not injected: "
	deferred    = "real-time test: "
)
