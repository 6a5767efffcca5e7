package console

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// loseOn reports that a process on a host has just lost a lock of the backend "prod".
func (f testFleet) loseOn(host, name string) {
	since := time.Now().Add(-time.Hour)
	f.c.alerts.ApplyHold("prod", recipes.HoldRecord{
		Kind: recipes.KindMutex, Name: name, ID: name, Owner: recipes.Owner{Program: "app-" + name, Host: host}, End: recipes.EndSession,
		Since: since, Granted: recipes.Moment{At: since}, Ended: recipes.Moment{At: time.Now()},
	})
}

func TestAcknowledgeACause(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	for _, name := range []string{"billing/a", "billing/b", "secret"} {
		f.loseOn("worker-7", name)
	}
	f.loseOn("web-1", "unrelated")
	f.await("sre", "/problems", "Host went away worker-7", "3 locks were lost", "Lock lost unrelated")
	require.NotContains(t, f.await("billing", "/problems", "2 locks were lost"), "secret")
	f.await("sre", "/object?backend=prod&kind=mutex&name=secret", "Lock lost", "several processes on")

	cause := f.c.alerts.Assess().Problems[0].Cause.ID
	submit := func(group string, fields ...string) int {
		form := setPairs(url.Values{"id": {cause}, "reason": {"known"}}, fields)
		request := must(http.NewRequest(http.MethodPost, f.url+"/acknowledge", strings.NewReader(form.Encode())))
		request.Header = setPairs(userHeader("ann", group), []string{"Content-Type", "application/x-www-form-urlencoded"})
		response := must(http.DefaultClient.Do(request))
		require.NoError(t, response.Body.Close())
		return response.StatusCode
	}
	acknowledged := func() (names []string) {
		for _, p := range f.c.alerts.Assess().Problems {
			if p.Acknowledged != nil {
				names = append(names, p.Name)
			}
		}
		return names
	}
	require.Equal(t, http.StatusForbidden, submit("auditors"))
	require.Equal(t, http.StatusOK, submit("billing"))
	require.Equal(t, []string{"billing/a", "billing/b"}, acknowledged(), "a restricted user silences no other lock")

	require.Equal(t, http.StatusOK, submit("sre"))
	f.loseOn("worker-7", "late")
	require.Equal(t, []string{"billing/a", "billing/b", "late", "secret"}, acknowledged())
	log := must(f.process("prod", "reader@ops").Acts(t.Context()))
	require.Len(t, log, 3, "one entry for each billing lock, and one for the cause")

	f.loseOn("web-1", "unrelated too")
	require.Len(t, acknowledged(), 4, "another host is another cause")
	require.Equal(t, http.StatusOK, submit("sre", "do", "back"))
	require.Empty(t, acknowledged())
}
