package etcdtest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// StartInstalled runs the system's etcd binary, or the one that ProgramEnv selects, with additional flags until the
// test ends, and returns its client address. Clients connect to it directly. That binary is usually older than the
// embedded server. If it is missing, the test is skipped, or fails in CI.
func StartInstalled(t testing.TB, flags ...string) string {
	t.Helper()
	program, dir := installedProgram(t), t.TempDir()
	addr, peers := freeAddr(t), freeAddr(t)
	testserver.Start(t, testserver.Spec{
		Name: "etcd", Stop: syscall.SIGKILL,
		Command: func() *exec.Cmd {
			return exec.Command(program, append([]string{
				"--data-dir", dir, "--listen-client-urls", "http://" + addr, "--advertise-client-urls", "http://" + addr,
				"--listen-peer-urls", "http://" + peers, "--initial-advertise-peer-urls", "http://" + peers,
				"--initial-cluster", "default=http://" + peers,
			}, flags...)...)
		},
		Ready: func() error { return get(addr, "/health", new(any)) },
	})
	return addr
}

func installedProgram(t testing.TB) string {
	t.Helper()
	if program := testserver.Selected(t, ProgramEnv); program != "" {
		return program
	}
	return testserver.Find(t, "/usr/bin/etcd", "etcd")
}

func freeAddr(t testing.TB) string {
	t.Helper()
	addr, err := etcdserver.FreeAddr()
	require.NoError(t, err)
	return addr
}

// versions is the response of etcd's /version endpoint.
type versions struct {
	Server  string `json:"etcdserver"`
	Cluster string `json:"etcdcluster"`
}

// get decodes the response of one of etcd's HTTP endpoints.
func get(addr, path string, response any) error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return err
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(response)
}
