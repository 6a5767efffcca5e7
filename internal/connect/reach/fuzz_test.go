package reach

import (
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// FuzzAnswer probes a server that sends a partial response and then repeats the full response forever. Each probe
// must read a bounded amount and return a known Protocol.
func FuzzAnswer(f *testing.F) {
	for _, response := range []string{
		"HTTP/1.1 404 Not Found\r\n\r\n", "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n",
		"HTTP/1.0 200 OK\r\n\r\n{\"etcdserver\":\"3.5.0\"}", "-NOAUTH Authentication required.\r\n", "N\x00\x00\x00\x0a8.4.0", "N", "S", "\x15\x03\x01\x00\x02",
		"Zookeeper version: 3.8.0", "srvr is not executed because it is not in the whitelist.", "", "\x00\x00\x00\x00", "HTTP/",
	} {
		f.Add([]byte(response), uint8(5))
	}
	known := []Protocol{Etcd, ZooKeeper, PostgreSQL, MySQL, Redis, webServer, tlsServer, unresponsive, closesConn, unknown}
	f.Fuzz(func(t *testing.T, response []byte, cut uint8) {
		for _, p := range []probe{httpProbe, zkProbe, postgresProbe} {
			synctest.Test(t, func(t *testing.T) {
				client, server := net.Pipe()
				sent := make(chan int, 1)
				go func() { // exits when the client closes the connection
					defer server.Close()
					_, err := io.ReadFull(server, make([]byte, len(p.request)))
					n, part := 0, response[:min(int(cut), len(response))]
					for total := 0; err == nil && len(response) > 0; total += n {
						n, err = server.Write(part)
						part = response
						if err != nil {
							sent <- total + n
							return
						}
					}
					sent <- 0
				}()
				start := time.Now()
				detected := p.run(t.Context(), client)
				require.True(t, slices.Contains(known, detected), detected)
				require.LessOrEqual(t, <-sent, 2*maxResponseSize)
				require.LessOrEqual(t, time.Since(start), probeTimeout)
				text, _ := Service{Protocol: Etcd}.problem(detected)
				require.NotContains(t, text, "\n")
			})
		}
	})
}
