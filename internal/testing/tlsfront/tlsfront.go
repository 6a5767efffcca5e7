// Package tlsfront puts TLS in front of a test's server, and renews all certificates, also the
// authority's, while clients are connected.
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

// A Front demands a certificate of each client.
type Front struct {
	CA, Cert, Key string // the client's files

	listener net.Listener
	target   string
	wg       sync.WaitGroup

	mu     sync.Mutex
	config *tls.Config
	conns  map[net.Conn]struct{}
}

// Start starts a front of the server at the address target. It ends with the test.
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

// Addr is where it listens.
func (f *Front) Addr() string { return f.listener.Addr().String() }

// Renew replaces all certificates, and cuts all connections. Nobody gets in with the old ones.
func (f *Front) Renew(t testing.TB) {
	t.Helper()
	f.issue(t, true)
	f.cut()
}

// A Hold is a lock's.
type Hold interface {
	Context() context.Context
	Deadline() time.Time
	Unlock(ctx context.Context) error
}

// Outlived renews the certificates, and requires that the hold goes on.
func (f *Front) Outlived(t testing.TB, h Hold) {
	t.Helper()
	f.Renew(t)
	for range 2 { // the first may have been under way
		before := h.Deadline()
		testwait.Eventually(t, "a renewal", func() bool { return h.Deadline().After(before) || h.Context().Err() != nil })
		require.NoError(t, context.Cause(h.Context()))
	}
	require.NoError(t, h.Unlock(testwait.Within(t)))
}

// Lost renews the certificates without the client's files, and requires that the hold is lost
// and says why.
func (f *Front) Lost(t testing.TB, h Hold) {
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

// issue has new connections need other certificates, and writes the client's if asked to.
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
		c.NextProtos = hello.SupportedProtos // what the server behind speaks
		return c, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.config = config
}
