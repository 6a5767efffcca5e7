package zk

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tlstest"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func TestSharedTLSParameters(t *testing.T) {
	t.Parallel()
	tlstest.Run(t, tlstest.Store{
		Start: func(t *testing.T, files testserver.TLS) string { return "zk://" + startTLSServer(t, files) },
		Dial: func(ctx context.Context, url string, timeout time.Duration) (io.Closer, error) {
			return Dial(ctx, url, &Options{Client: recipes.ClientOptions{ConnectTimeout: timeout}})
		},
	})
}

// startTLSServer returns the address of a new server's TLS port. The server requires a client certificate if files has a
// ClientCA.
func startTLSServer(t *testing.T, files testserver.TLS) string {
	var store []byte // the server needs the key and the certificate in one file
	for _, file := range []string{files.Key, files.Cert} {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		store = append(store, data...)
	}
	storeFile := filepath.Join(t.TempDir(), "server.pem")
	require.NoError(t, os.WriteFile(storeFile, store, 0o600))
	port := strconv.Itoa(zkserver.FreePort(t))
	clients := []string{"ssl.clientAuth=none"}
	if files.ClientCA != "" {
		clients = []string{"ssl.trustStore.location=" + files.ClientCA, "ssl.trustStore.type=PEM"}
	}
	zkserver.Start(t, 1, append(clients,
		"serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
		"secureClientPort="+port, "secureClientPortAddress=127.0.0.1",
		"ssl.keyStore.location="+storeFile, "ssl.keyStore.type=PEM")...)
	eventually(t, "the TLS port to open", func() bool { // the plaintext port opens first
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil && conn.Close() == nil
	})
	return "127.0.0.1:" + port
}
