// Package tlsfront is a TLS-terminating proxy for tests. It can rotate all certificates, including the CA's, while
// clients are connected.
package tlsfront

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A Front is a proxy that requires client certificates.
type Front struct {
	CA, Cert, Key string // the paths of the client's files

	listener net.Listener
	target   string
	wg       sync.WaitGroup

	mu     sync.Mutex
	config *tls.Config
	conns  map[net.Conn]struct{}
}

// Start starts a proxy for the server at the target address. The proxy stops when the test ends.
func Start(t testing.TB, target string) *Front {
	t.Helper()
	dir := t.TempDir()
	f := &Front{
		CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"),
		target: target, conns: map[net.Conn]struct{}{},
	}
	f.issue(t, true)
	var err error
	f.listener, err = net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	f.wg.Go(f.accept)
	t.Cleanup(func() {
		require.NoError(t, f.listener.Close())
		f.cut()
		f.wg.Wait()
	})
	return f
}

// Addr returns the proxy's address.
func (f *Front) Addr() string { return f.listener.Addr().String() }

// Rotate rotates all certificates and closes all connections. The old certificates are rejected afterward.
func (f *Front) Rotate(t testing.TB) {
	t.Helper()
	f.issue(t, true)
	f.cut()
}

// A Hold is a hold on any kind of lock.
type Hold interface {
	Context() context.Context
	Deadline() time.Time
	Unlock(ctx context.Context) error
}

// RequireSurvivesRotation rotates the certificates, requires the hold to survive, and releases it.
func (f *Front) RequireSurvivesRotation(t testing.TB, h Hold) {
	t.Helper()
	f.Rotate(t)
	for range 2 { // the first renewal may have started before the rotation
		before := h.Deadline()
		testwait.Eventually(t, "a renewal", func() bool { return h.Deadline().After(before) || h.Context().Err() != nil })
		require.NoError(t, context.Cause(h.Context()))
	}
	require.NoError(t, h.Unlock(testwait.Context(t)))
}

// RequireLostWithStaleCert rotates the certificates without updating the client's files, and requires the hold to be lost with a
// certificate error.
func (f *Front) RequireLostWithStaleCert(t testing.TB, h Hold) {
	t.Helper()
	f.issue(t, false)
	f.cut()
	testwait.Await(t, h.Context().Done(), "the hold to be lost")
	require.ErrorContains(t, context.Cause(h.Context()), "certificate")
}

func (f *Front) accept() {
	for {
		conn, err := f.listener.Accept()
		if err != nil {
			return
		}
		f.mu.Lock()
		config := f.config
		f.conns[conn] = struct{}{}
		f.mu.Unlock()
		f.wg.Go(func() {
			f.serve(conn, config)
			f.mu.Lock()
			defer f.mu.Unlock()
			delete(f.conns, conn)
		})
	}
}

func (f *Front) serve(conn net.Conn, config *tls.Config) {
	defer conn.Close()
	server, err := net.Dial("tcp", f.target)
	if err != nil {
		return
	}
	defer server.Close()
	secure := tls.Server(conn, config)
	f.wg.Go(func() {
		_, _ = io.Copy(secure, server)
		_ = conn.Close()
	})
	_, _ = io.Copy(server, secure)
}

func (f *Front) cut() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for conn := range f.conns {
		_ = conn.Close()
	}
}

// issue creates a new CA and uses it for new connections. If write is set, it also updates the client's files.
func (f *Front) issue(t testing.TB, write bool) {
	t.Helper()
	authority := testcert.NewAuthority(t, "authority")
	server, err := tls.LoadX509KeyPair(authority.Server(t))
	require.NoError(t, err)
	if write {
		cert, key := authority.Client(t)
		for from, to := range map[string]string{authority.File: f.CA, cert: f.Cert, key: f.Key} {
			data, err := os.ReadFile(from)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(to, data, 0o600))
		}
	}
	pool := x509.NewCertPool()
	pool.AddCert(authority.Cert)
	config := &tls.Config{
		MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{server}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c := config.Clone()
		c.NextProtos = hello.SupportedProtos // leave protocol support to the target server
		return c, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.config = config
}
