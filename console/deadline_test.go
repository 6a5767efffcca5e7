package console

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// serveManyLocks serves a console with large responses, and counts the requests in flight.
func serveManyLocks(t *testing.T, adjust func(*Console)) (url string, inFlight *atomic.Int64) {
	t.Helper()
	s := newFakeStore("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: newWatchClient(t, s)}}, nil))
	adjust(c)
	serve(t, c)
	s.load(t, numberedLocks(3000, "lock-%d")...)
	awaitLive(t, c)
	inFlight = &atomic.Int64{}
	return listen(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		inFlight.Add(1)
		defer inFlight.Add(-1)
		c.ServeHTTP(w, r)
	})), inFlight
}

// sendRaw sends a raw HTTP request over a connection with a small receive buffer.
func sendRaw(t *testing.T, url, request string) net.Conn {
	t.Helper()
	conn, err := dialSmallBuffer("tcp", strings.TrimPrefix(url, "http://"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = io.WriteString(conn, request)
	require.NoError(t, err)
	return conn
}

func TestStalledClientIsDisconnected(t *testing.T) {
	t.Parallel()
	url, inFlight := serveManyLocks(t, func(c *Console) { c.stallTimeout = 100 * time.Millisecond })
	for _, path := range []string{"/locks?show=all", "/api/objects"} {
		sendRaw(t, url, "GET "+path+" HTTP/1.1\r\nHost: localhost\r\n\r\n")
		eventually(t, "the request should arrive", func() bool { return inFlight.Load() > 0 })
		eventually(t, "the stalled client should be disconnected", func() bool { return inFlight.Load() == 0 })
	}
}

// TestSlowClientGetsWholeResponse reads a response more slowly than the timeout for one chunk.
func TestSlowClientGetsWholeResponse(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const stall = 2 * time.Second
	url, _ := serveManyLocks(t, func(c *Console) { c.stallTimeout = stall })
	conn := sendRaw(t, url, "GET /api/objects HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReaderSize(conn, 1<<10), nil)
	require.NoError(t, err)
	defer response.Body.Close()
	started := time.Now()
	var all []byte
	for chunk := make([]byte, 8<<10); err == nil; {
		var n int
		n, err = io.ReadFull(response.Body, chunk)
		all = append(all, chunk[:n]...)
		if time.Since(started) < stall*3/2 {
			time.Sleep(20 * time.Millisecond)
		}
	}
	require.Contains(t, []error{io.EOF, io.ErrUnexpectedEOF}, err) // ReadFull returns either at the end of the body
	require.True(t, json.Valid(all))
}

// TestSlowViewerGetsWholeMessage reads a message more slowly than the write and pong timeouts.
func TestSlowViewerGetsWholeMessage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const timeout = 2 * time.Second
	url, inFlight := serveManyLocks(t, func(c *Console) {
		c.stream.Timing.Write, c.stream.Timing.Pong, c.stream.Timing.Heartbeat = timeout, timeout, timeout/4
	})
	f := subscribe(t, url, "view=list")
	_, message, err := f.conn.NextReader()
	require.NoError(t, err)
	var all []byte
	for started := time.Now(); err == nil; {
		chunk := make([]byte, 8<<10)
		var n int
		n, err = message.Read(chunk)
		all = append(all, chunk[:n]...)
		if time.Since(started) < timeout*3/2 {
			time.Sleep(time.Until(started.Add(time.Duration(len(all)) * timeout / (400 << 10)))) // paced by elapsed time, so load adds no delay
		}
	}
	require.Equal(t, io.EOF, err)
	require.Greater(t, len(all), 600<<10)
	require.True(t, json.Valid(all))
	f.next()
	require.EqualValues(t, 1, inFlight.Load())
}

func TestIncompleteRequestBodyTimesOut(t *testing.T) {
	t.Parallel()
	url, inFlight := serveManyLocks(t, func(c *Console) { c.bodyTimeout = 100 * time.Millisecond })
	for _, body := range []string{"Content-Length: 1000\r\n\r\nabc", "Transfer-Encoding: chunked\r\n\r\n5\r\nab"} {
		conn := sendRaw(t, url, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n"+body)
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, response.StatusCode)
		require.NoError(t, response.Body.Close())
		eventually(t, "the request should finish", func() bool { return inFlight.Load() == 0 })
	}
}
