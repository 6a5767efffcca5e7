package console

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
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
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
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

// A historyWithOutage reports one past outage.
type historyWithOutage struct {
	*fakeHistory
	outage record.Period
}

func (h historyWithOutage) Coverage(context.Context, string, record.Period) (record.Coverage, error) {
	return record.Coverage{Outages: []record.Period{h.outage}}, nil
}

func TestOutageAndItsAcknowledgementSurviveARestart(t *testing.T) {
	t.Parallel()
	ago := func(minutes time.Duration) time.Time { return time.Now().Add(-minutes * time.Minute) }
	for acknowledged, want := range map[time.Time]string{
		ago(5).Add(3 * time.Second): "1 acknowledged Outage etcd", // as another console timed it
		ago(10):                     "Problems Outage etcd",       // an earlier outage
	} {
		past := historyWithOutage{&fakeHistory{}, record.Period{From: ago(5), Until: ago(4)}}
		for _, name := range []string{"a", "b"} {
			past.AllHolds = append(past.AllHolds, record.Hold{Backend: "etcd", HoldRecord: recipes.HoldRecord{
				Kind: recipes.KindMutex, Name: name, ID: name, Since: ago(60), Granted: recipes.Moment{At: ago(60)}, Ended: recipes.Moment{At: ago(4)}, End: recipes.EndSession,
			}})
		}
		past.AuditEntries = []record.Act{{Backend: "etcd", Act: recipes.Act{
			Do: recipes.ActAcknowledge, Kind: recipes.KindMutex, Name: "a", Part: "outage at " + acknowledged.UTC().Format(time.RFC3339),
			Reason: "known", At: ago(3), After: ago(-60).Format(time.RFC3339),
		}}}
		_, address, _ := startSynced(t, &Options{Record: past})
		testFleet{fixture: fixture{t: t, url: address}}.await("", "/problems", "2 locks were lost", want)
	}
}
