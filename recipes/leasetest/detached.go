package leasetest

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// detachingClient opens a client, or skips the test if it does not come from [Fenced] or [Unfenced].
func (env *testEnv) detachingClient(t *testing.T, o Options) detachtest.Client {
	c, ok := env.client(t, o).(detachtest.Client)
	if !ok {
		t.Skip("the client lacks the methods for detached holds")
	}
	return c
}

func testDetached(t *testing.T, env *testEnv) {
	detachtest.Lifecycle(t, env.prefix+"deploy", func() detachtest.Client { return env.detachingClient(t, Options{}) })
}

func testDetachedExpiry(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	detachtest.Expiry(t, env.prefix, func() detachtest.Client { return env.detachingClient(t, Options{TTL: detachtest.TTL}) })
}

func testDetachedLostReplies(t *testing.T, env *testEnv) {
	link := env.link(t)
	detachtest.LostReplies(t, env.prefix+"deploy", env.detachingClient(t, Options{Link: link}), link.LoseReply)
}

func testDetachedIDs(t *testing.T, env *testEnv) {
	detachtest.IDs(t, env.prefix, func() detachtest.Client { return env.detachingClient(t, Options{}) })
}

func testDetachedStopsWork(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.link(t)
	worker, ok := env.client(t, Options{Link: link, TTL: detachtest.TTL}).(interface{ attacher() detachtest.AttachFunc })
	if !ok {
		t.Skip("the client lacks the methods for detached holds")
	}
	detachtest.StopsWork(t, env.prefix+"deploy", env.detachingClient(t, Options{}), worker.attacher(), link.StallBoth)
}
