package etcdtest

import (
	"fmt"
	"net/http"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/etcdserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// StartInstalled runs the system's etcd binary with additional flags until the test ends, and returns its client
// address. That binary is usually older than the embedded server. If it is missing, the test is skipped, or fails in
// CI.
func StartInstalled(t testing.TB, flags ...string) string {
	t.Helper()
	program, dir := testserver.Find(t, "/usr/bin/etcd", "etcd"), t.TempDir()
	addr, err := etcdserver.FreeAddr()
	require.NoError(t, err)
	peers, err := etcdserver.FreeAddr()
	require.NoError(t, err)
	health := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: startTimeout}
	testserver.Start(t, testserver.Spec{
		Name: "etcd", Stop: syscall.SIGKILL,
		Command: func() *exec.Cmd {
			return exec.Command(program, append([]string{
				"--data-dir", dir, "--listen-client-urls", "http://" + addr, "--advertise-client-urls", "http://" + addr,
				"--listen-peer-urls", "http://" + peers, "--initial-advertise-peer-urls", "http://" + peers,
				"--initial-cluster", "default=http://" + peers,
			}, flags...)...)
		},
		Ready: func() error {
			resp, err := health.Get("http://" + addr + "/health")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return fmt.Errorf("health check: %s", resp.Status)
			}
			return nil
		},
	})
	return addr
}
