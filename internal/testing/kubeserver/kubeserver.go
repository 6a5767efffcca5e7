// Package kubeserver runs a Kubernetes API server and its etcd on free loopback ports, for tests. There are no nodes
// or controllers. tools/kubernetes.sh installs the server; without it, the test is skipped.
package kubeserver

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// AdminToken is the bearer token of a user with full permissions.
const AdminToken = "admin"

// A Server is a running API server.
type Server struct {
	Addr string          // host:port
	CA   string          // the path of the CA certificate
	API  *kubeapi.Client // authenticated as the admin user

	process *testserver.Server
	names   atomic.Int64 // a counter for unique object names
}

// Start starts a server with any additional flags, and waits until it is ready. The server stops when the test ends.
func Start(t testing.TB, flags ...string) *Server {
	t.Helper()
	program := findBinary(t)
	etcd, err := etcdserver.Start(context.Background(), etcdserver.Options{Dir: t.TempDir(), NoSync: testing.Testing()})
	check(t, err)
	t.Cleanup(etcd.Close)
	addr, err := freeport.Addr()
	check(t, err)
	host, port, err := net.SplitHostPort(addr)
	check(t, err)
	authority := testcert.NewAuthority(t, "kubernetes")
	cert, key := authority.Server(t)
	users := writeTempFile(t, AdminToken+`,admin,1,"system:masters"`)

	s := &Server{Addr: addr, CA: authority.File}
	s.API, err = kubeapi.New(s.Config(addr, AdminToken))
	check(t, err)
	t.Cleanup(s.API.Disconnect)
	s.process = testserver.Start(t, testserver.Spec{
		Name: "kube-apiserver",
		Stop: syscall.SIGKILL,
		Command: func() *exec.Cmd {
			return exec.Command(program, append([]string{"--etcd-servers=http://" + etcd.Addr(), "--bind-address=" + host, "--secure-port=" + port,
				"--advertise-address=" + host, "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24",
				"--tls-cert-file=" + cert, "--tls-private-key-file=" + key, "--token-auth-file=" + users, "--authorization-mode=RBAC",
				"--service-account-issuer=https://" + addr, "--service-account-signing-key-file=" + key, "--service-account-key-file=" + cert}, flags...)...)
		},
		Ready: func() error { return s.API.Do(testwait.Context(t), http.MethodGet, "/readyz", nil, nil) },
	})
	testserver.ReportVersion(t, func() (string, error) {
		var version struct{ GitVersion string }
		err := s.API.Do(testwait.Context(t), http.MethodGet, "/version", nil, &version)
		return "Kubernetes " + strings.TrimPrefix(version.GitVersion, "v"), err
	})
	return s
}

// ProgramEnv is the environment variable for the path of the kube-apiserver to run.
const ProgramEnv = "TEST_KUBE_APISERVER"

// findBinary tries ProgramEnv, PATH, and then the directory where tools/kubernetes.sh installs kube-apiserver.
func findBinary(t testing.TB) string {
	t.Helper()
	if program := testserver.Selected(t, ProgramEnv); program != "" {
		return program
	}
	cache, _ := os.UserCacheDir() // on error, the search of PATH still works
	dir := filepath.Join(cache, "lockctl", "kubernetes")
	for _, program := range []string{"kube-apiserver", dir + "/kube-apiserver", dir + "/conda/bin/kube-apiserver"} {
		if path, err := exec.LookPath(program); err == nil {
			return path
		}
	}
	tier.Unavailable(t, `kube-apiserver is not installed: "make kubernetes" builds it`)
	return ""
}

// Restart kills the API server and starts it again, on the same etcd.
func (s *Server) Restart(t testing.TB) { s.process.Restart(t) }

// Config returns a client configuration for the bearer token. addr is the address of the server or of a proxy.
func (s *Server) Config(addr, token string) *rest.Config {
	return &rest.Config{Host: "https://" + addr, BearerToken: token, TLSClientConfig: rest.TLSClientConfig{CAFile: s.CA}}
}

// Kubeconfig writes the equivalent of Config to a file, and returns its path. The context is named "test".
func (s *Server) Kubeconfig(t testing.TB, addr, token string) string {
	t.Helper()
	return writeTempFile(t, fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://%s", certificate-authority: %q}}]
users: [{name: test, user: {token: %s}}]
`, addr, s.CA, token))
}

// URL returns the backend URL of a namespace, with the admin user's credentials.
func (s *Server) URL(t testing.TB, addr, namespace string) string {
	t.Helper()
	return "k8s://" + namespace + "?kubeconfig=" + s.Kubeconfig(t, addr, AdminToken)
}

func writeTempFile(t testing.TB, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "config")
	check(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
