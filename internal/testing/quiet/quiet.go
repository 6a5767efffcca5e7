// Package quiet defines the default timers of the test harnesses. They are too long to fire during a test, so a
// background request cannot enter a count, and a busy machine cannot expire a session. A test that needs a timer calls
// [tier.RealTime].
package quiet

import (
	"cmp"
	"regexp"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// TTL is the TTL of sessions and leases. It is the longest that the ZooKeeper test server grants.
	TTL = 10 * time.Minute
	// Timeout limits a request, and the time to connect or close.
	Timeout = testwait.Timeout
	// RealTimeTTL replaces TTL in a real-time test. It is renewed within seconds, yet survives a busy machine.
	RealTimeTTL = 20 * time.Second
)

// SessionTTL returns the TTL for a client of the test: ttl, or the test's default if ttl is 0. It calls [CheckTTL].
func SessionTTL(t testing.TB, ttl time.Duration) time.Duration {
	t.Helper()
	switch {
	case ttl != 0:
		CheckTTL(t, ttl)
		return ttl
	case tier.IsRealTime(t):
		return RealTimeTTL
	}
	return TTL
}

// DialTTL returns the TTL option for a driver's Dial. It is like [SessionTTL], but returns 0 if the URL has the TTL, which
// it checks too, or if a real-time test leaves the TTL to the driver.
func DialTTL(t testing.TB, url string, ttl time.Duration) time.Duration {
	t.Helper()
	if ttl == 0 && tier.IsRealTime(t) {
		return 0
	}
	if match := ttlParameter.FindStringSubmatch(url); ttl == 0 && match != nil {
		if shortest, err := time.ParseDuration(match[1]); err == nil { // Dial reports an invalid one
			CheckTTL(t, shortest)
		}
		return 0
	}
	return SessionTTL(t, ttl)
}

// Lease returns the options for a lease store's Dial: o, with [DialTTL] and, unless the test is a real-time test,
// with [Timeout] in place of the default timeouts.
func Lease(t testing.TB, url string, o recipes.LeaseOptions) recipes.LeaseOptions {
	t.Helper()
	o.TTL = DialTTL(t, url, o.TTL)
	if !tier.IsRealTime(t) {
		o.Client.ConnectTimeout = cmp.Or(o.Client.ConnectTimeout, Timeout)
		o.Client.CloseTimeout = cmp.Or(o.Client.CloseTimeout, Timeout)
	}
	return o
}

// ttlParameter matches a URL's TTL, or the start of its range.
var ttlParameter = regexp.MustCompile(`[?&]ttl=(.*?)(\.\.|&|$)`)

// CheckTTL fails the test if a session with the given TTL could expire during a wait, unless the test has called
// [tier.RealTime] or runs in simulated time.
func CheckTTL(t testing.TB, ttl time.Duration) {
	t.Helper()
	if ttl < testwait.Timeout && !simtime.Active() && !tier.IsRealTime(t) {
		t.Fatalf("a TTL of %v is shorter than %v, so a busy machine could expire the session: use the default TTL and "+
			"inject expiry with Server.Expire, or call tier.RealTime(t) first if the test is about a deadline", ttl, testwait.Timeout)
	}
}

// Notifier is embedded in a suite's server whose store notifies a client of an expiry, a break or a release request.
type Notifier struct{}

func (Notifier) notifies() {}

// AwaitsNotice declares that the test waits for a client to learn of an injected expiry, a break or a release request.
// Unless the server embeds [Notifier], that can take a renewal, so AwaitsNotice calls [tier.RealTime].
func AwaitsNotice(t testing.TB, server any) {
	t.Helper()
	if _, ok := server.(interface{ notifies() }); !ok {
		tier.RealTime(t)
	}
}

// PromptTTL calls [AwaitsNotice], and returns the TTL for a client that must receive the notice within about two seconds.
func PromptTTL(t testing.TB, server any) time.Duration {
	t.Helper()
	AwaitsNotice(t, server)
	if tier.IsRealTime(t) {
		return 6 * time.Second
	}
	return TTL
}
