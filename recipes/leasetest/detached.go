package leasetest

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/detachtest"
)

// detachingClient opens a client, or skips the test if it does not come from [Fenced] or [Unfenced].
func (env *testEnv) detachingClient(t *testing.T, link Link) detachtest.Client {
	c, ok := env.client(t, Options{TTL: detachtest.TTL, Link: link}).(detachtest.Client)
	if !ok {
		t.Skip("the client lacks the methods for detached holds")
	}
	return c
}

func testDetached(t *testing.T, env *testEnv) {
	detachtest.Lifecycle(t, env.prefix+"deploy", func() detachtest.Client { return env.detachingClient(t, nil) })
}

func testDetachedExpiry(t *testing.T, env *testEnv) {
	detachtest.Expiry(t, env.prefix, func() detachtest.Client { return env.detachingClient(t, nil) })
}

func testDetachedLostReplies(t *testing.T, env *testEnv) {
	link := env.link(t)
	detachtest.LostReplies(t, env.prefix+"deploy", env.detachingClient(t, link), link.LoseReply)
}

func testDetachedIDs(t *testing.T, env *testEnv) {
	detachtest.IDs(t, env.prefix, func() detachtest.Client { return env.detachingClient(t, nil) })
}
