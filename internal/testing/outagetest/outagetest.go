// Package outagetest checks against a real server that a holder survives the documented outage. Package outagesim
// finds the exact boundary.
package outagetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// TTL is the TTL for Check. It leaves a busy machine about two seconds to reconnect after the outage.
const TTL = 20 * time.Second

// lead is how long before a renewal an outage begins.
const lead = 150 * time.Millisecond

// A Link is the part of a conformance suite's link that ends an outage or causes a stall.
type Link interface {
	StallBoth()
	Resume()
}

// An Outage interrupts one client's access to the store.
type Outage struct{ Begin, End func() }

// EachKind runs a parallel subtest for each kind of outage, with a new link. It skips the kinds that the link lacks.
func EachKind[L Link](t *testing.T, newLink func(testing.TB) L, run func(t *testing.T, kind string, link L, o Outage)) {
	kinds := []string{"stalled"}
	if !simtime.Active() {
		soak.Only(t)
		kinds = append(kinds, "refused", "abandoned")
	}
	tier.RealTime(t)
	for _, kind := range kinds {
		simtime.Subtest(t, kind, func(t *testing.T) {
			simtime.Parallel(t)
			link := newLink(t)
			begin := link.StallBoth
			if kind != "stalled" {
				proxy, ok := any(link).(interface {
					Refuse()
					Abandon()
				})
				if !ok {
					t.Skip("the link can only stall")
				}
				begin = map[string]func(){"refused": proxy.Refuse, "abandoned": proxy.Abandon}[kind]
			}
			run(t, kind, link, Outage{begin, link.Resume})
		})
	}
}

// Check tests that hold survives an outage of the given length at the worst phase of its renewal cycle, and that a longer
// outage ends it before a rival acquires the lock. lock is the rival's Lock method.
func Check[H recipes.Held](t *testing.T, hold H, o Outage, length time.Duration, lock func(context.Context) (H, error)) {
	rival := locktest.Async(t.Context(), lock)
	Survive(t, hold, o, length)
	require.True(t, rival.Waiting(), "two holders")

	o.Begin()
	defer o.End()
	testwait.Await(t, hold.Context().Done(), "the loss")
	lost := testwait.LossTime(hold.Context(), hold.Deadline)
	locktest.RequireLost(t, context.Cause(hold.Context()), recipes.LostExpired)
	locktest.Unlock(t, rival.Granted(t))
	require.True(t, rival.At.After(lost), "the rival acquired the lock before the holder lost it")
}

// Survive is the first half of Check.
func Survive(t *testing.T, hold recipes.Held, o Outage, length time.Duration) {
	first := awaitRenewal(t, hold, hold.Deadline())
	deadline := awaitRenewal(t, hold, first)
	time.Sleep(deadline.Sub(first) - lead)
	o.Begin()
	time.Sleep(length)
	deadline = hold.Deadline()
	o.End()
	ended := time.Now()
	awaitRenewal(t, hold, deadline)
	t.Logf("renewed %v after an outage of %v", time.Since(ended).Round(time.Millisecond), length.Round(time.Millisecond))
}

// awaitRenewal waits until the hold's deadline is after the given one, and returns it. It fails the test on a loss.
func awaitRenewal(t *testing.T, hold recipes.Held, deadline time.Time) time.Time {
	t.Helper()
	testwait.Eventually(t, "a renewal", func() bool { return hold.Deadline().After(deadline) || hold.Context().Err() != nil })
	require.NoError(t, context.Cause(hold.Context()))
	return hold.Deadline()
}
