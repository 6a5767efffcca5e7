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
)

// counted serves a console with large responses, and counts the requests in flight.
func counted(t *testing.T, adjust func(*Console)) (url string, busy *atomic.Int64) {
	t.Helper()
	s := newScript("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: client(t, s)}}, nil))
	adjust(c)
	serve(t, c)
	s.sync(t, numberedLocks(3000, "lock-%d")...)
	awaitLive(t, c)
	busy = &atomic.Int64{}
	return listen(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		busy.Add(1)
		defer busy.Add(-1)
		c.ServeHTTP(w, r)
	})), busy
}

// ask sends a raw HTTP request over a connection with a small receive buffer.
func ask(t *testing.T, url, request string) net.Conn {
	t.Helper()
	conn, err := narrow("tcp", strings.TrimPrefix(url, "http://"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = io.WriteString(conn, request)
	require.NoError(t, err)
	return conn
}

func TestReaderThatStops(t *testing.T) {
	t.Parallel()
	url, busy := counted(t, func(c *Console) { c.stallTimeout = 100 * time.Millisecond })
	for _, path := range []string{"/?show=all", "/api/objects"} {
		ask(t, url, "GET "+path+" HTTP/1.1\r\nHost: localhost\r\n\r\n")
		eventually(t, "the request should arrive", func() bool { return busy.Load() > 0 })
		eventually(t, "the stalled client should be disconnected", func() bool { return busy.Load() == 0 })
	}
}

// TestReaderThatIsSlow reads a response more slowly than the timeout for one chunk.
func TestReaderThatIsSlow(t *testing.T) {
	t.Parallel()
	const stall = 2 * time.Second
	url, _ := counted(t, func(c *Console) { c.stallTimeout = stall })
	conn := ask(t, url, "GET /api/objects HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReaderSize(conn, 1<<10), nil)
	require.NoError(t, err)
	defer response.Body.Close()
	began := time.Now()
	var all []byte
	for piece := make([]byte, 8<<10); err == nil; {
		var n int
		n, err = io.ReadFull(response.Body, piece)
		all = append(all, piece[:n]...)
		if time.Since(began) < stall*3/2 {
			time.Sleep(20 * time.Millisecond)
		}
	}
	require.Contains(t, []error{io.EOF, io.ErrUnexpectedEOF}, err) // ReadFull returns either at the end of the body
	require.True(t, json.Valid(all))
}

// TestViewerThatIsSlow reads a message more slowly than the write and pong timeouts.
func TestViewerThatIsSlow(t *testing.T) {
	t.Parallel()
	const most = 2 * time.Second
	url, busy := counted(t, func(c *Console) {
		c.stream.Timing.Write, c.stream.Timing.Pong, c.stream.Timing.Heartbeat = most, most, most/4
	})
	f := follow(t, url, "view=list")
	_, message, err := f.conn.NextReader()
	require.NoError(t, err)
	var all []byte
	for began := time.Now(); err == nil; {
		piece := make([]byte, 8<<10)
		var n int
		n, err = message.Read(piece)
		all = append(all, piece[:n]...)
		if time.Since(began) < most*3/2 {
			time.Sleep(time.Until(began.Add(time.Duration(len(all)) * most / (400 << 10)))) // paced by elapsed time, so load adds no delay
		}
	}
	require.Equal(t, io.EOF, err)
	require.Greater(t, len(all), 600<<10)
	require.True(t, json.Valid(all))
	f.next()
	require.EqualValues(t, 1, busy.Load())
}

func TestRequestThatNeverEnds(t *testing.T) {
	t.Parallel()
	url, busy := counted(t, func(c *Console) { c.bodyTimeout = 100 * time.Millisecond })
	for _, body := range []string{"Content-Length: 1000\r\n\r\nabc", "Transfer-Encoding: chunked\r\n\r\n5\r\nab"} {
		conn := ask(t, url, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n"+body)
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, response.StatusCode)
		require.NoError(t, response.Body.Close())
		eventually(t, "the request should finish", func() bool { return busy.Load() == 0 })
	}
}
