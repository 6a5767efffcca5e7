// Package kubeserver runs a Kubernetes API server and its etcd on free loopback ports, for tests. There are no nodes
// or controllers. tools/kubernetes.sh installs the server; without it, the test is skipped.
package kubeserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/cert"

	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// AdminToken is the bearer token of a user with full permissions.
const AdminToken = "admin"

const host = "127.0.0.1"

// A Server is a running API server.
type Server struct {
	Addr string          // host:port
	CA   string          // the path of the CA certificate
	API  *kubeapi.Client // authenticated as the admin user

	process *testserver.Server
	names   atomic.Int64 // a counter for unique object names
}

// Start is like StartIn, for a server that stops when the test ends.
func Start(t testing.TB, flags ...string) *Server {
	t.Helper()
	tier.Long(t)
	s, err := StartIn(testserver.NewScope(t), flags...)
	if errors.Is(err, errNotInstalled) {
		tier.Unavailable(t, err.Error())
	}
	testserver.Check(t, err)
	testserver.ReportVersion(t, func() (string, error) {
		version, err := s.Version()
		return "Kubernetes " + strings.TrimPrefix(version, "v"), err
	})
	return s
}

// StartIn starts a server with any additional flags, and waits until it is ready.
func StartIn(scope *testserver.Scope, flags ...string) (*Server, error) {
	program, err := findProgram()
	if err != nil {
		return nil, err
	}
	dir, err := scope.Mkdir("kubernetes")
	if err != nil {
		return nil, err
	}
	files, err := writeCredentials(dir)
	if err != nil {
		return nil, err
	}
	etcd, err := etcdserver.Start(context.Background(), etcdserver.Options{Dir: filepath.Join(dir, "etcd"), NoSync: testing.Testing()})
	if err != nil {
		return nil, err
	}
	scope.Defer(func() error {
		etcd.Close()
		return nil
	})
	port, err := freeport.Port()
	if err != nil {
		return nil, err
	}
	s := &Server{Addr: fmt.Sprint(host, ":", port), CA: files.cert}
	s.API, err = kubeapi.New(s.Config(s.Addr, AdminToken))
	if err != nil {
		return nil, err
	}
	scope.Defer(func() error {
		s.API.Disconnect()
		return nil
	})
	args := append([]string{"--etcd-servers=http://" + etcd.Addr(), "--bind-address=" + host, fmt.Sprint("--secure-port=", port),
		"--advertise-address=" + host, "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24",
		"--tls-cert-file=" + files.cert, "--tls-private-key-file=" + files.key, "--token-auth-file=" + files.users, "--authorization-mode=RBAC",
		"--service-account-issuer=https://" + s.Addr, "--service-account-signing-key-file=" + files.key, "--service-account-key-file=" + files.key,
	}, flags...)
	s.process, err = scope.Start(testserver.Spec{
		Name:    "kube-apiserver",
		Stop:    syscall.SIGKILL,
		Command: func() *exec.Cmd { return exec.Command(program, args...) },
		Ready:   func() error { return s.get("/readyz", nil) },
	})
	return s, err
}

// credentials contains the paths of a server's files. cert is followed by the certificate of its CA.
type credentials struct{ cert, key, users string }

func writeCredentials(dir string) (credentials, error) {
	files := credentials{filepath.Join(dir, "server.pem"), filepath.Join(dir, "server.key"), filepath.Join(dir, "users.csv")}
	chain, key, err := cert.GenerateSelfSignedCertKey(host, nil, nil)
	if err != nil {
		return files, err
	}
	return files, errors.Join(os.WriteFile(files.cert, chain, 0o600), os.WriteFile(files.key, key, 0o600),
		os.WriteFile(files.users, []byte(AdminToken+`,admin,1,"system:masters"`), 0o600))
}

// Version returns the version that the server reports, such as "v1.31.0".
func (s *Server) Version() (string, error) {
	var version struct{ GitVersion string }
	err := s.get("/version", &version)
	return version.GitVersion, err
}

func (s *Server) get(path string, out any) error {
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	return s.API.Do(ctx, http.MethodGet, path, nil, out)
}

// ProgramEnv is the environment variable for the path of the kube-apiserver to run.
const ProgramEnv = "TEST_KUBE_APISERVER"

const errNotInstalled = testserver.NotInstalledError(`kube-apiserver is not installed: "make kubernetes" builds it`)

// findProgram tries ProgramEnv, PATH, and then the directory where tools/kubernetes.sh installs kube-apiserver.
func findProgram() (string, error) {
	cache, _ := os.UserCacheDir() // on error, the search of PATH still works
	dir := filepath.Join(cache, "lockctl", "kubernetes")
	program, err := testserver.Locate(ProgramEnv, "kube-apiserver", dir+"/kube-apiserver", dir+"/conda/bin/kube-apiserver")
	if errors.As(err, new(testserver.NotInstalledError)) {
		return "", errNotInstalled
	}
	return program, err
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
	testserver.Check(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}
