package console

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes"
)

// TestRevokedStreamGetsNoUpdate checks that a stream does not deliver changes between a revocation and the next
// heartbeat.
func TestRevokedStreamGetsNoUpdate(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, etcdtest.Start(t), "stream", Options{Access: parsePolicy("rules: [{groups: sre, may: all}]")})
	d.start(func(c *Console) { c.stream.Timing.Heartbeat, c.stream.Timing.Pong = time.Hour, time.Hour })
	conn := dialStream(t, d.url, "view=list", userHeader("ann", "sre"))
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(waitTimeout)))
	require.NoError(t, d.c.SetAccess(&access.Policy{}))
	must(must(d.client.Mutex("after-revocation", nil)).Lock(t.Context()))
	for {
		_, data, err := conn.ReadMessage()
		if err != nil {
			require.ErrorContains(t, err, "going away")
			break
		}
		require.NotContains(t, string(data), "after-revocation")
	}
	response, page := fetch(t, http.MethodGet, d.url+"/", userHeader("ann", "sre"))
	require.Equal(t, http.StatusForbidden, response.code)
	require.Contains(t, page, "No access rules are in effect")
}

// TestRevocationWithdrawsRequests checks that the console withdraws the release request of a user who lost the ask
// permission.
func TestRevocationWithdrawsRequests(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, etcdtest.Start(t), "ask", Options{Access: parsePolicy("rules: [{users: [ann, bob], may: ask}]")})
	d.start(func(c *Console) { c.actions.Recheck = 10 * time.Millisecond })
	holds := map[string]*recipes.Hold{}
	for _, user := range []string{"ann", "bob"} {
		holds[user] = must(must(d.client.Mutex(user, nil)).Lock(t.Context()))
		response, page := d.postForm("/api/act", validForm("ask", "prod", recipes.Object{Kind: recipes.KindLock, Name: user}), "X-Forwarded-User", user)
		require.Equal(t, http.StatusOK, response.code, page)
	}
	require.EqualValues(t, 2, d.c.actions.Tasks())
	require.NoError(t, d.c.SetAccess(parsePolicy("rules: [{users: ann, may: ask}, {users: bob, may: see}]")))
	eventually(t, "one request should be withdrawn", func() bool { return d.c.actions.Tasks() == 1 })
	require.NoError(t, holds["ann"].Unlock(t.Context()))
	eventually(t, "the remaining request should be ann's", func() bool { return d.c.actions.Tasks() == 0 })
}
