package cli

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	core "k8s.io/api/core/v1"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

func TestKubernetes(t *testing.T) {
	t.Parallel()
	server := kubeserver.Start(t)
	runScripts(t, scriptBackend{customURL: func(_, _ string) string {
		return server.URL(t, server.Addr, server.Namespace(t))
	}}, append(leaseScripts(), "core/health")...)
	t.Run("OIDC", func(t *testing.T) { testOIDCKubeconfig(t, server) })
	for name, test := range map[string]func(*testing.T, *namespace){
		"InitProcess": testInitProcess, "Sidecar": testSidecar, "BadLabels": testBadLabels, "Migration": testMigration, "CronJob": testCronJob,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNamespace(t, server)
			if err := exec.Command("unshare", "--pid", "--fork", "--mount-proc", "true").Run(); err != nil {
				tier.Unavailable(t, "simulating containers requires permission to create Linux namespaces: "+err.Error())
			}
			test(t, n)
		})
	}
}

// lockctl runs a command from outside the cluster.
func (n *namespace) lockctl(t *testing.T, args ...string) (code int, stderr string) {
	t.Helper()
	return runSubprocess(t, n.URL(t, n.Addr, n.name), args...)
}

func testInitProcess(t *testing.T, n *namespace) {
	a := n.createPod(t, "billing", "a", "")
	require.Contains(t, awaitStatus(t, a.addr, "GET /leader", http.StatusOK), `"program":"billing","host":"a","pid":1,`)
	n.awaitLog(t, "a started with PPID 1")
	n.awaitEndpoints(t, "billing", "a")
	b := n.createPod(t, "billing", "b", "")
	awaitStatus(t, b.addr, "GET /healthz", http.StatusOK)
	awaitStatus(t, b.addr, "GET /leader", http.StatusServiceUnavailable)

	console := n.createPod(t, "lockctl-console", "console", "")
	awaitStatus(t, console.addr, "GET /readyz", http.StatusOK)
	require.Contains(t, awaitStatus(t, console.addr, "GET /locks", http.StatusOK), "node node-a")
	n.awaitEndpoints(t, "lockctl-console", "console")
	requireConsoleService(t, n, console)

	a.signalAndWait(t, syscall.SIGTERM)
	n.awaitLog(t, "a started with PPID 1", "a exited", "b started with PPID 1")
	n.awaitEndpoints(t, "billing", "b")

	awaitStatus(t, b.addr, "POST /resign", http.StatusForbidden)
	awaitStatus(t, b.addr, "POST /resign", http.StatusOK, string(b.UID))
	require.Contains(t, readIfExists(filepath.Join(n.bin, "log")), "b exited")
	b.signalAndWait(t, 0)
	n.awaitEndpoints(t, "billing")
}

// requireConsoleService checks that the console answers under each name of its Service, and that the shipped Prometheus
// configuration scrapes one of the Service's ports.
func requireConsoleService(t *testing.T, n *namespace, console *pod) {
	t.Helper()
	var service core.Service
	n.Do(t, http.MethodGet, "/api/v1/namespaces/"+n.name+"/services/lockctl-console", nil, &service)
	scraped := false
	for _, port := range service.Spec.Ports {
		require.Equal(t, console.Spec.Containers[0].ReadinessProbe.HTTPGet.Port, port.TargetPort)
		scraped = scraped || strings.Contains(readIfExists("../../../deploy/prometheus/prometheus.yml"), fmt.Sprintf(`["%s:%d"]`, service.Name, port.Port))
		for suffix, want := range map[string]int{
			"": http.StatusOK, "." + n.name: http.StatusOK, "." + n.name + ".svc": http.StatusOK, "." + n.name + ".svc.cluster.local": http.StatusOK,
			".example.com": http.StatusMisdirectedRequest,
		} {
			for _, path := range []string{"/", "/metrics"} {
				r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+console.addr+path, nil)
				require.NoError(t, err)
				r.Host, r.Close = fmt.Sprint(service.Name, suffix, ":", port.Port), true
				response, err := http.DefaultClient.Do(r)
				require.NoError(t, err)
				require.NoError(t, response.Body.Close())
				require.Equal(t, want, response.StatusCode, r.Host+path)
			}
		}
	}
	require.True(t, scraped, "prometheus.yml scrapes no port of the Service")
}

func testSidecar(t *testing.T, n *namespace) {
	breakElection := func() {
		code, stderr := n.lockctl(t, "break", "scheduler", "--yes", "--now", "--reason", "a test can't wait for the TTL")
		require.Equal(t, cmdutil.ExitOK, code, stderr)
	}
	a := n.createPod(t, "scheduler", "a", "")
	n.awaitEndpoints(t, "scheduler-leader", "a")
	b := n.createPod(t, "scheduler", "b", "")

	// A preStop hook hands off leadership, and the sidecar keeps running.
	awaitStatus(t, a.addr, "POST /resign?for=1h", http.StatusOK, string(a.UID))
	awaitStatus(t, a.addr, "GET /leader", http.StatusServiceUnavailable)
	n.awaitEndpoints(t, "scheduler-leader", "b")

	// The next leader removes the label from the pod of a crashed leader.
	b.signalAndWait(t, syscall.SIGKILL)
	breakElection()
	awaitStatus(t, a.addr, "POST /resign?for=0s", http.StatusOK, string(a.UID))
	n.awaitEndpoints(t, "scheduler-leader", "a")

	// A restarted container removes the stale label from its own pod.
	a.signalAndWait(t, syscall.SIGKILL)
	n.startContainer(t, a, "")
	n.awaitEndpoints(t, "scheduler-leader")
	awaitStatus(t, a.addr, "GET /healthz", http.StatusOK)
	require.Equal(t, cmdutil.ExitOK, a.signalAndWait(t, syscall.SIGTERM))
}

func testBadLabels(t *testing.T, n *namespace) {
	p := n.createPod(t, "scheduler", "a", "")
	p.signalAndWait(t, syscall.SIGKILL)
	requireRejected := func(label string, code int, text string) {
		t.Helper()
		p.Spec.InitContainers[0].Args = []string{"elect", "scheduler", "--pod-label", label}
		n.startContainer(t, p, "")
		require.Equal(t, code, p.signalAndWait(t, 0))
		require.Contains(t, readIfExists(p.output), text)
		require.Equal(t, 1, strings.Count(readIfExists(p.output), "\n"))
	}
	requireRejected("app=scheduler", cmdutil.ExitUsage, `--pod-label "app" is already set on the pod`)
	requireRejected("leader", cmdutil.ExitUsage, "is not a valid Kubernetes label")
	requireRejected("leader=a,b", cmdutil.ExitUsage, "is not a valid Kubernetes label")
	p.Name = "other"
	requireRejected("leader=x", cmdutil.ExitUsage, `but pod "other" was not found: set POD_NAME`)
	p.Spec.ServiceAccountName = "default"
	requireRejected("leader=x", cmdutil.ExitDenied, `cannot list resource "pods"`)
}

func testMigration(t *testing.T, n *namespace) { testSerialized(t, n, n, "shop", "shop-migration") }

// testCronJob simulates two clusters with two namespaces. The lock is stored in the first.
func testCronJob(t *testing.T, n *namespace) {
	other := newNamespace(t, n.Server)
	other.bin = n.bin
	backend := n.URL(t, n.Addr, n.name)
	n.createPod(t, "settle", "a", backend)
	n.awaitLog(t, "a started with PPID 1")
	b := other.createPod(t, "settle", "b", backend)
	require.Equal(t, cmdutil.ExitNotAcquired, b.signalAndWait(t, 0))
	require.Contains(t, readIfExists(b.output), `lock "settle" is held by settle@a:1`)
}

// testSerialized starts two pods of a workload, and checks that the lock makes them run one after the other.
func testSerialized(t *testing.T, first, second *namespace, workload, lock string) {
	t.Helper()
	backend := first.URL(t, first.Addr, first.name)
	a := first.createPod(t, workload, "a", backend)
	first.awaitLog(t, "a started with PPID 1")
	b := second.createPod(t, workload, "b", backend)
	code, stderr := first.lockctl(t, "hold", lock, "--try", "--", "true")
	require.Equal(t, cmdutil.ExitNotAcquired, code)
	require.Contains(t, stderr, "@a:1 (node node-a)")
	for _, p := range []*pod{a, b} {
		require.NoError(t, os.WriteFile(filepath.Join(first.bin, p.Name+".done"), nil, 0o600))
		require.Equal(t, cmdutil.ExitOK, p.signalAndWait(t, 0))
	}
	first.awaitLog(t, "a started with PPID 1", "a exited", "b started with PPID 1", "b exited")
}
