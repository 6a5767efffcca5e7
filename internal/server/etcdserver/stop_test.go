package etcdserver_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// unfinished lists what a client may have sent before it goes silent.
var unfinished = []string{
	"",
	"\x16\x03\x01", // the start of a TLS handshake
	"PRI * HT",
	"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
	"GET /version HTTP/1.1\r\nHost: local",
	"POST /version HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n",
}

var anyCertificate = &tls.Config{InsecureSkipVerify: true}

// connectSilently returns connections that the server has accepted, one for each unfinished message.
func connectSilently(t *testing.T, scheme, addr string) (conns []net.Conn) {
	for _, text := range unfinished {
		send := func(conn net.Conn, err error) {
			require.NoError(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			_, err = io.WriteString(conn, text)
			require.NoError(t, err)
			conns = append(conns, conn)
		}
		send(net.Dial("tcp", addr))
		if scheme == "https" {
			send(tls.Dial("tcp", addr, anyCertificate))
		}
	}
	// The server accepts connections in order, so a response proves that it has accepted the earlier ones.
	client := http.Client{Transport: &http.Transport{TLSClientConfig: anyCertificate, DisableKeepAlives: true}}
	response, err := client.Get(scheme + "://" + addr + "/version")
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	return conns
}

func freeAddr(t *testing.T) string {
	addr, err := etcdserver.FreeAddr()
	require.NoError(t, err)
	return addr
}

func requireReturns(t *testing.T, name string, call func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		call()
	}()
	testwait.Await(t, done, name+" to return")
}

func TestServerStopsDespiteSilentConnections(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, stop := range map[string]func(*etcdserver.Server){"Close": (*etcdserver.Server).Close, "Kill": (*etcdserver.Server).Kill} {
		for _, scheme := range []string{"http", "https"} {
			t.Run(name+"/"+scheme, func(t *testing.T) {
				t.Parallel()
				peer := freeAddr(t)
				o := etcdserver.Options{Dir: t.TempDir(), NoSync: true, Members: map[string]string{"lockctl": peer}}
				if scheme == "https" {
					o.CertFile, o.KeyFile = testcert.SelfSigned(t)
				}
				server, err := etcdserver.Start(t.Context(), o)
				require.NoError(t, err)
				clients := connectSilently(t, scheme, server.Addr())
				connectSilently(t, "http", peer)
				requireReturns(t, name, func() { stop(server) })
				for _, conn := range clients {
					require.NoError(t, conn.SetReadDeadline(time.Now().Add(testwait.Timeout)))
					_, err := io.Copy(io.Discard, conn)
					require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the server must disconnect its clients")
				}
			})
		}
	}
}

func TestStartWithoutQuorumCanBeCanceled(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	o := etcdserver.Options{Dir: t.TempDir(), NoSync: true, Members: map[string]string{"lockctl": freeAddr(t), "absent": freeAddr(t)}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var err error
	requireReturns(t, "Start", func() { _, err = etcdserver.Start(ctx, o) })
	require.ErrorIs(t, err, context.Canceled)
}
