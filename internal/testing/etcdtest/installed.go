package etcdtest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// StartInstalled runs the system's etcd binary, or the one that ProgramEnv selects, with additional flags until the
// test ends, and returns its client address. Clients connect to it directly. That binary is usually older than the
// embedded server. If it is missing, the test is skipped, or fails in CI.
func StartInstalled(t testing.TB, flags ...string) string {
	t.Helper()
	return startInstalled(t, freeAddr(t), flags...)
}

// StartRelay returns an address that forwards only gRPC to a member, as the client port does with --listen-client-http-urls.
func StartRelay(t testing.TB, member string) string {
	t.Helper()
	r, err := newRelay(member, nil)
	require.NoError(t, err)
	t.Cleanup(r.close)
	addr := freeAddr(t)
	require.NoError(t, r.listen(addr))
	return addr
}

// StartWithLearner is like StartInstalled, but adds a learner to the cluster.
func StartWithLearner(t testing.TB) (voter, learner string) {
	t.Helper()
	voterPeers, learnerPeers := freeAddr(t), freeAddr(t)
	voter = startInstalled(t, voterPeers)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{voter}, Logger: zap.NewNop()})
	require.NoError(t, err)
	defer client.Close()
	_, err = client.MemberAddAsLearner(testwait.Context(t), []string{"http://" + learnerPeers})
	require.NoError(t, err)
	return voter, startInstalled(t, learnerPeers, "--name=learner", "--initial-cluster-state=existing",
		"--initial-cluster=default=http://"+voterPeers+",learner=http://"+learnerPeers)
}

func startInstalled(t testing.TB, peers string, flags ...string) string {
	t.Helper()
	program, dir, addr := InstalledProgram(t), t.TempDir(), freeAddr(t)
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

// StartProxy runs "etcd grpc-proxy" from the same binary in front of the given members until the test ends.
func StartProxy(t testing.TB, members ...string) (addr string, process *testserver.Server) {
	t.Helper()
	program, dir, addr := InstalledProgram(t), t.TempDir(), freeAddr(t)
	return addr, testserver.Start(t, testserver.Spec{
		Name: "grpc-proxy", Stop: syscall.SIGKILL,
		Command: func() *exec.Cmd {
			return exec.Command(program, "grpc-proxy", "start", "--endpoints", strings.Join(members, ","), "--data-dir", dir,
				"--listen-addr", addr, "--advertise-client-url", addr)
		},
		Ready: func() error { return get(addr, "/health", new(any)) },
	})
}

// InstalledProgram returns the path of the binary that StartInstalled runs.
func InstalledProgram(t testing.TB) string {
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
