package tier

import (
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/simtime"
)

// realTimeTests has the names of the running tests that have called RealTime.
var realTimeTests sync.Map

// RealTime declares that the test needs a timer to fire, such as a renewal, an expiry or a request timeout, or asserts
// that one has no effect. Call it first, because the harnesses otherwise keep those timers from firing; see package quiet.
// It also applies to subtests.
//
// On the real clock, RealTime implies [Long], and tools/stages defers the test to a last stage that has the CPU to itself.
// In simulated time, it never skips the test.
func RealTime(t testing.TB) {
	t.Helper()
	if !simtime.Active() {
		Long(t)
		if os.Getenv("TEST_REALTIME") == "defer" { // set by tools/tests.sh
			t.Skip(deferred + "it runs in the last stage")
		}
	}
	name := t.Name()
	if _, repeated := realTimeTests.LoadOrStore(name, nil); !repeated {
		t.Cleanup(func() { realTimeTests.Delete(name) })
	}
}

// IsRealTime reports whether the test or one of its ancestors has called [RealTime].
func IsRealTime(t testing.TB) bool {
	for name := t.Name(); ; {
		if _, ok := realTimeTests.Load(name); ok {
			return true
		}
		i := strings.LastIndexByte(name, '/')
		if i < 0 {
			return false
		}
		name = name[:i]
	}
}
