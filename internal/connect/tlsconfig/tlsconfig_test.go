package tlsconfig_test

import (
	"crypto/sha256"
	"crypto/tls"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/testing/testcert"
)

// handshake connects to a server, with the client's clock ahead by skew.
func handshake(t *testing.T, s tlsconfig.Settings, server *tls.Config, skew time.Duration) error {
	listener, err := tls.Listen("tcp", "127.0.0.1:0", server)
	require.NoError(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if conn, err := listener.Accept(); err == nil {
			_, _ = conn.Read(make([]byte, 1)) // performs the handshake
			_ = conn.Close()
		}
	}()
	defer func() { _ = listener.Close(); <-done }()
	loader, err := tlsconfig.Load(s)
	require.NoError(t, err)
	config := loader.ConfigFor(listener.Addr().String())
	config.Time = func() time.Time { return time.Now().Add(skew) }
	conn, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	return loader.Explain(tls.Client(conn, config).HandshakeContext(t.Context()))
}

func TestHandshake(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t, "ca")
	pair, err := tls.LoadX509KeyPair(ca.Server(t))
	require.NoError(t, err)
	pair.Certificate = append(pair.Certificate, ca.Cert.Raw)
	server := &tls.Config{Certificates: []tls.Certificate{pair}, MaxVersion: tls.VersionTLS12}
	pin := func(der []byte) tlsconfig.Settings {
		return tlsconfig.Settings{Level: tlsconfig.Encrypt, Fingerprints: []tlsconfig.Fingerprint{sha256.Sum256(der)}}
	}
	verify := tlsconfig.Settings{Level: tlsconfig.VerifyFull, CACert: ca.File}

	require.NoError(t, handshake(t, verify, server, 0))
	require.ErrorContains(t, handshake(t, verify, server, 72*time.Hour), "renew the certificate")
	require.NoError(t, handshake(t, pin(pair.Certificate[0]), server, 72*time.Hour))
	require.ErrorContains(t, handshake(t, pin(ca.Cert.Raw), server, 0), "does not match", "only the leaf can be pinned")
	verify.MinVersion = tls.VersionTLS13
	require.ErrorContains(t, handshake(t, verify, server, 0), "protocol version")
}
