package console

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
)

// historyWithLinks returns a history of the backend of newFixture. It has 3 holds of "jobs/0", which took 2 seconds each.
func historyWithLinks(kind recipes.Kind) *fakeHistory {
	h := historyWithHolds(21)
	for i := range h.AllHolds {
		hold := &h.AllHolds[i]
		hold.Backend, hold.Kind, hold.Owner = "etcd://h:1", kind, recipes.Owner{Program: hold.ID, Host: "ci-3", Link: "https://ci.example/" + hold.ID}
	}
	return h
}

func TestCompletedHoldsIncludeTheHistory(t *testing.T) {
	t.Parallel()
	history := historyWithLinks(recipes.KindMutex)
	s := newFixture(t, &Options{Record: history})
	const path = "/object?backend=mem&name=jobs/0"
	require.Regexp(t, `Completed holds Recorded 3 Mean 2(\.0+)? s`, s.readText(path, nil))
	_, page := get(t, s.url+"/history?backend=mem&name=jobs/0")
	require.Contains(t, page, `href="https://ci.example/id14"`)

	// An open page adds the holds that end later.
	conn := dialStream(t, s.url, "view=object&backend=mem&name=jobs/0", nil)
	await := func(text string) {
		for seen := ""; !strings.Contains(seen, text); {
			_, message, err := conn.ReadMessage()
			require.NoError(t, err)
			seen = textOf(string(message))
		}
	}
	await("Recorded 3")
	hold := must(must(s.client.Mutex("jobs/0", nil)).Lock(t.Context()))
	s.waitForObject(recipes.KindLock, "jobs/0", isHeld)
	require.NoError(t, hold.Unlock(t.Context()))
	await("Recorded 4")

	history.readErr.Store(new(errors.New("disk I/O error")))
	require.Regexp(t, `Observed 1 .* the history database cannot be read: disk I/O error`, s.readText(path, nil))
}

func TestElectionWithoutLeaderNamesTheLastOne(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	lead := must(must(election.New(s.client, "main", nil)).Campaign(t.Context(), "v"))
	s.waitForObject(recipes.KindElection, "main", func(o recipes.Object) bool { _, ok := election.LeaderOf(o); return ok })
	const path = "/object?backend=mem&kind=election&name="
	require.NotContains(t, s.readText(path+"main", nil), "last leader")
	require.NoError(t, lead.Resign(t.Context()))
	s.waitForObject(recipes.KindElection, "main", recipes.Object.Gone)
	text := s.readText(path+"main", nil)
	require.Contains(t, text, "This election has no leader.")
	require.Contains(t, text, "The last leader was deployer on ci-4 , whose term ended")
	require.NotContains(t, text, "This lock")

	restarted := newFixture(t, &Options{Record: historyWithLinks(recipes.KindElection)})
	require.Contains(t, restarted.readText(path+"jobs/0", nil), "The last recorded leader was id14 on ci-3 , whose term ended on 1 Dec 03:04:03 UTC")
}
