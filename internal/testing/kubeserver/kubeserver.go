// Package kubeserver runs the API server of Kubernetes for tests, with an etcd, on free ports of the
// loopback interface. There are no nodes and no controllers. tools/kubernetes.sh installs it; without
// it the test is skipped.
package kubeserver

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/internal/etcdserver"
	"github.com/lockctl/lockctl/internal/freeport"
	"github.com/lockctl/lockctl/internal/kubeapi"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// Admin is the token of a user who may do everything.
const Admin = "admin"

// A Server is one API server.
type Server struct {
	Addr string          // for clients, host:port
	CA   string          // the file of the authority that its certificate is from
	API  *kubeapi.Client // of Admin

	process *testserver.Server
	names   atomic.Int64 // that were given to objects
}

// Start runs a server and returns when it serves. It ends with the test.
func Start(t testing.TB) *Server {
	t.Helper()
	program := find(t)
	etcd, err := etcdserver.Start(context.Background(), etcdserver.Options{Dir: t.TempDir(), NoSync: testing.Testing()})
	check(t, err)
	t.Cleanup(etcd.Close)
	addr, err := freeport.Addr()
	check(t, err)
	host, port, err := net.SplitHostPort(addr)
	check(t, err)
	authority := testcert.NewAuthority(t, "kubernetes")
	cert, key := authority.Server(t)
	users := write(t, Admin+`,admin,1,"system:masters"`)

	s := &Server{Addr: addr, CA: authority.File}
	s.API, err = kubeapi.New(s.Config(addr, Admin))
	check(t, err)
	t.Cleanup(s.API.Disconnect)
	s.process = testserver.Start(t, testserver.Spec{
		Name: "kube-apiserver",
		Stop: syscall.SIGKILL,
		Command: func() *exec.Cmd {
			return exec.Command(program, "--etcd-servers=http://"+etcd.Addr(), "--bind-address="+host, "--secure-port="+port,
				"--advertise-address="+host, "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24",
				"--tls-cert-file="+cert, "--tls-private-key-file="+key, "--token-auth-file="+users, "--authorization-mode=RBAC",
				"--service-account-issuer=https://"+addr, "--service-account-signing-key-file="+key, "--service-account-key-file="+cert)
		},
		Ready: func() error { return s.API.Do(testwait.Within(t), http.MethodGet, "/readyz", nil, nil) },
	})
	return s
}

// find looks in PATH, and where tools/kubernetes.sh puts it.
func find(t testing.TB) string {
	t.Helper()
	cache, _ := os.UserCacheDir() // without one, only PATH has it
	dir := filepath.Join(cache, "lockctl", "kubernetes")
	for _, program := range []string{"kube-apiserver", dir + "/kube-apiserver", dir + "/conda/bin/kube-apiserver"} {
		if path, err := exec.LookPath(program); err == nil {
			return path
		}
	}
	t.Skip(`kube-apiserver is not installed: "make kubernetes" builds it`)
	return ""
}

// Restart kills the API server and starts it again, on the same etcd.
func (s *Server) Restart(t testing.TB) { s.process.Restart(t) }

// Config is for the user of a token, at the server's address or that of a link.
func (s *Server) Config(addr, token string) *rest.Config {
	return &rest.Config{Host: "https://" + addr, BearerToken: token, TLSClientConfig: rest.TLSClientConfig{CAFile: s.CA}}
}

// Kubeconfig is Config as a file. Its context is called "test".
func (s *Server) Kubeconfig(t testing.TB, addr, token string) string {
	t.Helper()
	return write(t, fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://%s", certificate-authority: %q}}]
users: [{name: test, user: {token: %s}}]
`, addr, s.CA, token))
}

// URL names a namespace as a backend, for Admin.
func (s *Server) URL(t testing.TB, addr, namespace string) string {
	t.Helper()
	return "k8s://" + namespace + "?kubeconfig=" + s.Kubeconfig(t, addr, Admin)
}

func write(t testing.TB, text string) string {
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
