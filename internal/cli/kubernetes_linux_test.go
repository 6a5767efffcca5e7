package cli

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
)

func TestKubernetes(t *testing.T) {
	t.Parallel()
	server := kubeserver.Start(t)
	runScripts(t, scriptService{fixed: func(_, _ string) string {
		return server.URL(t, server.Addr, server.Namespace(t)) + "&ttl=15s"
	}}, leases()...)
	for name, test := range map[string]func(*testing.T, *namespace){
		"FirstProcess": testFirstProcess, "Sidecar": testSidecar, "BadLabels": testBadLabels, "Migration": testMigration, "CronJob": testCronJob,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNamespace(t, server)
			if err := exec.Command("unshare", "--pid", "--fork", "--mount-proc", "true").Run(); err != nil {
				t.Skip("containers need the right to make namespaces: ", err)
			}
			test(t, n)
		})
	}
}

// lockctl runs a command from outside the cluster.
func (n *namespace) lockctl(t *testing.T, args ...string) (code int, stderr string) {
	t.Helper()
	return runAlone(t, n.URL(t, n.Addr, n.name), args...)
}

func testFirstProcess(t *testing.T, n *namespace) {
	a := n.run(t, "billing", "a", "")
	require.Contains(t, answers(t, a.addr, "GET /leader", http.StatusOK), `"program":"billing","host":"a","pid":1,`)
	n.logs(t, "a begins below 1")
	n.routes(t, "billing", "a")
	b := n.run(t, "billing", "b", "")
	answers(t, b.addr, "GET /healthz", http.StatusOK)
	answers(t, b.addr, "GET /leader", http.StatusServiceUnavailable)

	console := n.run(t, "lockctl-console", "console", "")
	answers(t, console.addr, "GET /readyz", http.StatusOK)
	require.Contains(t, answers(t, console.addr, "GET /", http.StatusOK), "node node-a")
	n.routes(t, "lockctl-console", "console")

	a.end(t, syscall.SIGTERM)
	n.logs(t, "a begins below 1", "a ends", "b begins below 1")
	n.routes(t, "billing", "b")

	answers(t, b.addr, "POST /resign", http.StatusOK)
	require.Contains(t, contents(filepath.Join(n.bin, "log")), "b ends")
	b.end(t, 0)
	n.routes(t, "billing")
}

func testSidecar(t *testing.T, n *namespace) {
	breakLead := func() {
		code, errs := n.lockctl(t, "break", "scheduler", "--yes", "--reason", "a test can't wait for the TTL")
		require.Equal(t, cmdutil.ExitOK, code, errs)
	}
	a := n.run(t, "scheduler", "a", "")
	n.routes(t, "scheduler-leader", "a")
	b := n.run(t, "scheduler", "b", "")

	// A preStop hook hands over, and the sidecar stays.
	answers(t, a.addr, "POST /resign?for=1h", http.StatusOK)
	answers(t, a.addr, "GET /leader", http.StatusServiceUnavailable)
	n.routes(t, "scheduler-leader", "b")

	// The next leader takes the label from a dead one.
	b.end(t, syscall.SIGKILL)
	breakLead()
	answers(t, a.addr, "POST /resign?for=0s", http.StatusOK)
	n.routes(t, "scheduler-leader", "a")

	// A container that starts again takes it from its own pod.
	a.end(t, syscall.SIGKILL)
	n.start(t, a, "")
	n.routes(t, "scheduler-leader")
	answers(t, a.addr, "GET /healthz", http.StatusOK)
	require.Equal(t, cmdutil.ExitOK, a.end(t, syscall.SIGTERM))
}

func testBadLabels(t *testing.T, n *namespace) {
	p := n.run(t, "scheduler", "a", "")
	p.end(t, syscall.SIGKILL)
	refused := func(label string, code int, text string) {
		t.Helper()
		p.Spec.InitContainers[0].Args = []string{"elect", "scheduler", "--pod-label", label}
		n.start(t, p, "")
		require.Equal(t, code, p.end(t, 0))
		require.Contains(t, contents(p.output), text)
		require.Equal(t, 1, strings.Count(contents(p.output), "\n"))
	}
	refused("app=scheduler", cmdutil.ExitUsage, `--pod-label "app" is already set on the pod`)
	refused("leader", cmdutil.ExitUsage, "is not a valid Kubernetes label")
	refused("leader=a,b", cmdutil.ExitUsage, "is not a valid Kubernetes label")
	p.Name = "other"
	refused("leader=x", cmdutil.ExitUsage, `but pod "other" was not found: set POD_NAME`)
	p.Spec.ServiceAccountName = "default"
	refused("leader=x", cmdutil.ExitDenied, `cannot list resource "pods"`)
}

func testMigration(t *testing.T, n *namespace) { takeTurns(t, n, n, "shop", "shop-migration") }

// testCronJob has two namespaces stand for two clusters, of which the first has the lock.
func testCronJob(t *testing.T, n *namespace) {
	other := newNamespace(t, n.Server)
	other.bin = n.bin
	takeTurns(t, n, other, "settle", "settle")
}

func takeTurns(t *testing.T, first, second *namespace, workload, lock string) {
	t.Helper()
	backend := first.URL(t, first.Addr, first.name)
	a := first.run(t, workload, "a", backend)
	first.logs(t, "a begins below 1")
	b := second.run(t, workload, "b", backend)
	code, errs := first.lockctl(t, "hold", lock, "--try", "--", "true")
	require.Equal(t, cmdutil.ExitNotAcquired, code)
	require.Contains(t, errs, "@a:1 (node node-a)")
	for _, p := range []*pod{a, b} {
		require.NoError(t, os.WriteFile(filepath.Join(first.bin, p.Name+".done"), nil, 0o600))
		require.Equal(t, cmdutil.ExitOK, p.end(t, 0))
	}
	first.logs(t, "a begins below 1", "a ends", "b begins below 1", "b ends")
}
