// Package deploy tests the shipped files with Prometheus and systemd-analyze. The tests of package cmd/internal/cli run the
// Kubernetes manifests.
package deploy

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestAlertsPassPromtool(t *testing.T) {
	t.Parallel()
	promtool(t, "", "check", "rules", "prometheus/alerts.yml")
	promtool(t, "", "test", "rules", "prometheus/alerts_test.yml")
}

// alertByRule maps the ID of each default rule to the equivalent Prometheus alert.
var alertByRule = map[string]string{
	"lock-held": "LockctlLockHeldLong", "lock-wait": "LockctlLongWait", "lock-lost": "LockctlLockLost", "no-leader": "LockctlNoLeader",
	"queue-old": "LockctlQueueOld", "dead-letters": "LockctlDeadLetters", "job-failed": "LockctlJobFailed", "job-late": "LockctlJobLate",
	"backend-away": "LockctlBackendAway", "deadlock": "LockctlDeadlock", "malformed-freeze": "LockctlMalformedFreeze",
	"job-skipped": "LockctlJobSkipped", "nearly-full": "LockctlNearlyFull", "not-started": "LockctlNotStarted",
}

// TestAlertsMatchDefaultRules compares each alert's threshold and severity with those of its rule.
func TestAlertsMatchDefaultRules(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("prometheus/alerts.yml")
	require.NoError(t, err)
	type alert struct {
		Alert, Expr string
		For         time.Duration
		Labels      struct{ Severity problems.Severity }
	}
	var file struct {
		Groups []struct{ Rules []alert }
	}
	require.NoError(t, yaml.Unmarshal(data, &file))
	alerts := map[string]alert{}
	for _, a := range file.Groups[0].Rules {
		alerts[a.Alert] = a
	}
	for _, rule := range problems.Defaults() {
		a, ok := alerts[alertByRule[rule.ID]]
		require.True(t, ok, "no alert for the rule %s", rule.ID)
		require.Equal(t, rule.Severity, a.Labels.Severity, a.Alert)
		_, text, _ := strings.Cut(a.Expr, " > ")
		threshold := 1
		for factor := range strings.SplitSeq(text, " * ") {
			n, err := strconv.Atoi(factor)
			require.True(t, err == nil || text == "", a.Expr)
			threshold *= n
		}
		switch {
		case strings.Contains(a.Expr, "lockctl_problems{rule="+strconv.Quote(rule.ID)+"}"): // uses the rule's threshold
		case rule.When == problems.DeadLetters:
			require.Equal(t, rule.AtLeast, threshold+1, a.Alert)
		case rule.When == problems.JobFailed, rule.When == problems.BackendAway:
			require.Equal(t, rule.LongerThan, a.For, a.Alert)
		default:
			require.Equal(t, rule.LongerThan, time.Duration(threshold)*time.Second, a.Alert)
		}
	}
}

// promtool runs promtool and fails the test if it reports a problem.
func promtool(t *testing.T, input string, args ...string) {
	t.Helper()
	cmd := exec.Command(testserver.Find(t, "promtool"), args...)
	cmd.Stdin = strings.NewReader(input)
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
}

// startConsole starts a console and waits until it is ready.
func startConsole(t *testing.T, server *memory.Server) *httptest.Server {
	c, err := console.New([]console.Backend{{Name: "memory", Client: open(t, server)}}, &console.Options{Version: "test"})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	site := httptest.NewServer(c)
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-done)
		site.Close()
	})
	testwait.Eventually(t, "the console", func() bool { return ready(site.URL+"/readyz") == nil })
	return site
}

func open(t *testing.T, server *memory.Server) *recipes.Client {
	client, err := memory.Open(server, nil)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// generateLoad uses every recipe that has metrics, until the test ends.
func generateLoad(t *testing.T, server *memory.Server) {
	client, other := open(t, server), open(t, server)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		wg.Wait()
	})
	lock := func(c *recipes.Client, name string) *recipes.Mutex {
		m, err := c.Mutex(name, nil)
		require.NoError(t, err)
		return m
	}
	_, err := lock(client, "db/orders").Lock(ctx)
	require.NoError(t, err)
	waiting, busy := lock(other, "db/orders"), lock(client, "db/busy")
	wg.Go(func() { _, _ = waiting.Lock(ctx) }) // blocks until the test ends

	campaign, err := election.New(client, "billing/leader", nil)
	require.NoError(t, err)
	_, err = campaign.Campaign(ctx, "here")
	require.NoError(t, err)
	ticks, err := job.New(client, "reports/minute", &job.Options{Every: time.Second})
	require.NoError(t, err)
	wg.Go(func() { _ = ticks.Run(ctx, func(context.Context, *job.Run) error { return nil }) })

	emails, err := recipes.NewQueue[string](client, "emails/out", &recipes.QueueOptions{MaxAttempts: 1})
	require.NoError(t, err)
	for range 2 {
		_, err = emails.Put(ctx, "hello", nil)
		require.NoError(t, err)
	}
	item, err := emails.Take(ctx)
	require.NoError(t, err)
	require.NoError(t, item.Return(ctx, 0)) // creates a dead letter

	limit, err := ratelimit.New(client, "api/calls", &ratelimit.Options{Config: ratelimit.Config{Rate: ratelimit.Rate{Tokens: 50, Per: time.Second}, Burst: 5}})
	require.NoError(t, err)
	wg.Go(func() {
		for ctx.Err() == nil {
			_, _ = limit.Allow(ctx, "")
			_ = busy.Do(ctx, func(ctx context.Context, _ *recipes.Hold) error {
				select {
				case <-ctx.Done():
				case <-time.After(5 * time.Millisecond): // simulated work
				}
				return nil
			})
		}
		_ = limit.Close(context.Background())
	})
}

// startPrometheus starts Prometheus with the shipped configuration, but with the given target and shorter intervals.
func startPrometheus(t *testing.T, program, target string) string {
	dir := t.TempDir()
	for _, name := range []string{"prometheus.yml", "alerts.yml"} {
		data, err := os.ReadFile(filepath.Join("prometheus", name))
		require.NoError(t, err)
		text := strings.NewReplacer("lockctl-console:8700", target, "_interval: 15s", "_interval: 250ms").Replace(string(data))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	addr, err := freeport.Addr()
	require.NoError(t, err)
	testserver.Start(t, testserver.Spec{
		Name: "Prometheus", Stop: syscall.SIGTERM,
		Command: func() *exec.Cmd {
			return exec.Command(program, "--config.file", filepath.Join(dir, "prometheus.yml"),
				"--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", addr)
		},
		Ready: func() error { return ready("http://" + addr + "/-/ready") },
	})
	return "http://" + addr
}

// ready returns nil if a GET request for address returns 200.
func ready(address string) error {
	response, err := http.Get(address)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}

func fetch(t *testing.T, address string) string {
	response, err := http.Get(address)
	require.NoError(t, err)
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, response.StatusCode, "%s: %s", address, data)
	return string(data)
}
