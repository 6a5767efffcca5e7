package webhook

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// An alertmanager is the URL of a real Alertmanager's alerts.
type alertmanager string

func startAlertmanager(t *testing.T) (alertmanager, *testserver.Server) {
	program, dir := testserver.Find(t, "prometheus-alertmanager", "alertmanager"), t.TempDir()
	config := filepath.Join(dir, "alertmanager.yml")
	require.NoError(t, os.WriteFile(config, []byte("{route: {receiver: none}, receivers: [{name: none}]}"), 0o600))
	addr, err := freeport.Addr()
	require.NoError(t, err)
	am := alertmanager("http://" + addr + "/api/v2/alerts")
	return am, testserver.Start(t, testserver.Spec{
		Name: "Alertmanager", Stop: syscall.SIGKILL,
		Command: func() *exec.Cmd {
			return exec.Command(program, "--config.file="+config, "--storage.path="+dir,
				"--web.listen-address="+addr, "--cluster.listen-address=")
		},
		Ready: func() error { _, err := am.firing(); return err },
	})
}

func (am alertmanager) firing() (alerts []alert, err error) {
	client := http.Client{Timeout: testwait.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(string(am))
	if err != nil {
		return nil, err
	}
	return alerts, errors.Join(json.NewDecoder(response.Body).Decode(&alerts), response.Body.Close())
}

// await waits until exactly one alert is firing, and it names the holder and was last sent after the call.
func (am alertmanager) await(t *testing.T, holder string) (firing alert) {
	t.Helper()
	expiry := time.Now().Add(alertTTL)
	testwait.Eventually(t, "an alert about "+holder, func() bool {
		alerts, err := am.firing()
		require.NoError(t, err)
		require.LessOrEqual(t, len(alerts), 1)
		if len(alerts) == 1 {
			firing = alerts[0]
		}
		return strings.Contains(firing.Annotations["summary"], holder) && firing.EndsAt.After(expiry)
	})
	return firing
}

// TestAlertmanager follows one alert from a console to a real Alertmanager, through a new holder and restarts of both
// programs, until it is resolved.
func TestAlertmanager(t *testing.T) {
	t.Parallel()
	am, amServer := startAlertmanager(t)
	store := memory.NewServer()
	client, err := memory.Open(store, nil)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, client.Close()) })
	const name = "deploy/ü & <x>"
	lock := func(name, label string) *recipes.Hold {
		m, err := client.Mutex(name, &recipes.MutexOptions{Label: label})
		require.NoError(t, err)
		hold, err := m.Lock(testwait.Context(t))
		require.NoError(t, err)
		return hold
	}
	var clockOffset atomic.Int64
	var cleared atomic.Bool
	startConsole := func() (stop func()) {
		s, err := New(Options{Webhooks: []problems.Webhook{{URL: string(am)}}, Console: "https://c.example/"})
		require.NoError(t, err)
		s.receivers[0].resendInterval = 50 * time.Millisecond
		c, err := console.New([]console.Backend{{Name: "memory", Client: client}}, &console.Options{
			Rules: []problems.Rule{{ID: "held", When: problems.Held, LongerThan: time.Millisecond, Severity: problems.Warning, Names: []string{name}}},
			Now:   func() time.Time { return time.Now().Add(time.Duration(clockOffset.Load())) },
			OnProblem: func(changes []problems.Change) {
				for i, c := range changes {
					if !c.Over.IsZero() { // convert the time back to Alertmanager's clock
						changes[i].Over = time.Now()
						cleared.Store(true)
					}
				}
				s.Tell(changes)
			},
			OnProblemUpdate: s.Update,
		})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		wg.Go(func() { s.Run(ctx) })
		wg.Go(func() { assert.NoError(t, c.Run(ctx)) })
		stop = func() { cancel(); wg.Wait() }
		t.Cleanup(stop)
		return stop
	}

	hold := lock(name, "first")
	stop := startConsole()
	first := am.await(t, "(first)")
	require.Equal(t, name, first.Labels["name"])
	require.Contains(t, first.GeneratorURL, "https://c.example/object?")

	require.NoError(t, hold.Unlock(t.Context()))
	hold = lock(name, "second")
	require.Equal(t, first.Labels, am.await(t, "(second)").Labels, "a repeat names the current holder")

	stop()
	startConsole()
	require.True(t, first.StartsAt.Equal(am.await(t, "(second)").StartsAt), "a restarted console continues the same alert")

	amServer.Restart(t)
	require.Equal(t, first.Labels, am.await(t, "(second)").Labels, "a restarted Alertmanager gets the alert again")

	require.NoError(t, hold.Unlock(t.Context()))
	testwait.Eventually(t, "the alert to be resolved", func() bool {
		if !cleared.Load() { // skip the delay before a problem is resolved; any change triggers an evaluation
			clockOffset.Add(int64(time.Minute))
			require.NoError(t, lock("change", "").Unlock(t.Context()))
		}
		alerts, err := am.firing()
		return err == nil && len(alerts) == 0
	})
}
