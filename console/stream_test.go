package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/stream"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// A streamClient applies the messages of an update stream, as a page does.
type streamClient struct {
	t        *testing.T
	conn     *websocket.Conn
	hello    frame
	revision uint64
	rows     map[string]string // HTML by key
	parts    map[string]string
	frames   int // number of messages other than heartbeats
}

type rowMessage struct{ Key, HTML string }

type partMessage struct{ ID, HTML string }

type frame struct {
	Type     string        `json:"type"`
	Epoch    string        `json:"epoch"`
	Revision uint64        `json:"revision"`
	Now      int64         `json:"now"`
	Assets   string        `json:"assets"`
	Rows     []rowMessage  `json:"rows"`
	Parts    []partMessage `json:"parts"`
	More     bool          `json:"more"`
}

func subscribe(t *testing.T, url, query string) *streamClient {
	t.Helper()
	conn, response, err := (&websocket.Dialer{NetDial: dialSmallBuffer}).Dial(strings.Replace(url, "http", "ws", 1)+"/socket?"+query, nil)
	require.NoError(t, err)
	response.Body.Close()
	t.Cleanup(func() { _ = conn.Close() })
	f := &streamClient{t: t, conn: conn, rows: map[string]string{}, parts: map[string]string{}}
	f.hello = f.read()
	require.Equal(t, "hello", f.hello.Type)
	return f
}

// dialSmallBuffer dials a connection with a small receive buffer.
func dialSmallBuffer(network, addr string) (net.Conn, error) {
	conn, err := net.Dial(network, addr)
	if err != nil {
		return nil, err
	}
	return conn, conn.(*net.TCPConn).SetReadBuffer(16 << 10)
}

func (f *streamClient) read() frame {
	f.t.Helper()
	require.NoError(f.t, f.conn.SetReadDeadline(time.Now().Add(waitTimeout)))
	_, data, err := f.conn.ReadMessage()
	require.NoError(f.t, err)
	var m frame
	require.NoError(f.t, json.Unmarshal(data, &m))
	return m
}

// next skips heartbeats, and applies and returns the next message.
func (f *streamClient) next() frame {
	f.t.Helper()
	for {
		m := f.read()
		if m.Type == "beat" {
			continue
		}
		f.frames++
		if m.Type == "snapshot" && !m.More {
			clear(f.rows)
		}
		for _, row := range m.Rows {
			f.rows[row.Key] = row.HTML
			if row.HTML == "" {
				delete(f.rows, row.Key)
			}
		}
		for _, part := range m.Parts {
			f.parts[part.ID] = part.HTML
		}
		f.revision = m.Revision
		return m
	}
}

// readUntil applies messages until the condition is true.
func (f *streamClient) readUntil(condition func() bool) {
	f.t.Helper()
	for !condition() {
		f.next()
	}
}

// waitForText applies messages until the object's page contains the text.
func (f *streamClient) waitForText(text string) {
	f.t.Helper()
	f.readUntil(func() bool { return strings.Contains(textOf(f.parts["object"]), text) })
}

func program(name string) recipes.Owner {
	return recipes.Owner{Program: name, Host: "web-1", PID: 7}
}

func TestStreamFromSnapshotToChanges(t *testing.T) {
	t.Parallel()
	c, url, s := startSynced(t, nil, putEntry("jobs/daily", "a", 5, program("report")))

	first, second := subscribe(t, url, "view=list"), subscribe(t, url, "view=list")
	require.Equal(t, anonymousModel(c).Epoch, first.hello.Epoch)
	require.Equal(t, c.assets.Version, first.hello.Assets)
	require.WithinDuration(t, time.Now(), time.UnixMilli(first.hello.Now), time.Minute)
	require.Equal(t, "snapshot", first.next().Type)
	require.Equal(t, "snapshot", second.next().Type)
	const key = "etcd/lock/jobs%2Fdaily"
	require.Contains(t, first.rows[key], "report")

	s.emit(t, putEntry("jobs/daily", "b", 6, program("other")))
	for _, f := range []*streamClient{first, second} {
		m := f.next()
		require.Equal(t, "changes", m.Type)
		require.Contains(t, f.rows[key], `data-depth="1"`)
		require.Contains(t, f.parts["summary"], `Lock waiters</dt><dd class="num">1<`)
	}
	require.Equal(t, first.rows[key], second.rows[key])
	_, page := get(t, url+"/locks")
	require.Contains(t, page, first.rows[key], "the page and the stream render the same row")

	s.emit(t, deleteEntry("jobs/daily", "a"))
	first.readUntil(func() bool { return strings.Contains(first.rows[key], "other") })
	s.emit(t, deleteEntry("jobs/daily", "b"))
	first.readUntil(func() bool { return len(first.rows) == 0 })
}

func TestStreamReplaysAfterReconnect(t *testing.T) {
	t.Parallel()
	c, url, s := startSynced(t, nil, putEntry("a", "1", 5, program("p")), putEntry("b", "2", 6, program("p")), putEntry("c", "3", 7, program("p")))
	f := subscribe(t, url, "view=list")
	f.next()
	require.Len(t, f.rows, 3)
	require.NoError(t, f.conn.Close())

	s.emit(t, deleteEntry("a", "1"), putEntry("b", "4", 8, program("p")))
	eventually(t, "the change should arrive", func() bool { return len(c.pages.Since(ui.View{}, f.revision).Rows) == 2 })
	query := fmt.Sprintf("view=list&epoch=%s&revision=%d", f.hello.Epoch, f.revision)
	again := subscribe(t, url, query)
	m := again.next()
	require.Equal(t, "changes", m.Type)
	require.Len(t, m.Rows, 2, "unchanged rows are not sent again")

	idle := subscribe(t, url, fmt.Sprintf("view=list&epoch=%s&revision=%d", f.hello.Epoch, m.Revision))
	require.Equal(t, "beat", idle.read().Type, "an up-to-date page gets a heartbeat")

	for _, query := range []string{
		"view=list&epoch=another&revision=7",
		"view=list&epoch=" + f.hello.Epoch + "&revision=999999",
		"view=list&epoch=" + f.hello.Epoch + "&revision=x",
	} {
		require.Equal(t, "snapshot", subscribe(t, url, query).next().Type, query)
	}
}

func TestStreamOfOneLock(t *testing.T) {
	t.Parallel()
	c, url, s := startSynced(t, nil, putEntry("other", "o", 5, program("p")))
	f := subscribe(t, url, "view=object&backend=etcd&name=jobs/daily")
	f.next()
	require.Contains(t, f.parts["object"], "has not seen any lock with this name")

	s.emit(t, deleteEntry("other", "o"), putEntry("jobs/daily", "a", 6, program("report")))
	m := f.next()
	require.Empty(t, m.Rows)
	require.Contains(t, f.parts["object"], "report")
	require.NotContains(t, f.parts["object"], "has not seen any")
	s.emit(t, putEntry("jobs/daily", "b", 7, program("second")))
	f.readUntil(func() bool { return strings.Contains(f.parts["object"], "second") })
	require.Less(t, strings.Index(f.parts["object"], "report"), strings.Index(f.parts["object"], "second"), "in order")

	require.NoError(t, f.conn.Close())
	s.emit(t, deleteEntry("jobs/daily", "a"), deleteEntry("jobs/daily", "b"))
	eventually(t, "the lock should be free", func() bool { return len(c.pages.Since(ui.View{}, 0).Rows) == 0 })
	again := subscribe(t, url, fmt.Sprintf("view=object&backend=etcd&name=jobs/daily&epoch=%s&revision=%d", f.hello.Epoch, f.revision))
	again.next()
	require.Contains(t, again.parts["object"], "This lock is not held")
}

func TestStreamCoalesces(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, url := startConsole(t, nil, s)
	c.stream.Timing.Frame = 50 * time.Millisecond
	s.load(t)
	awaitLive(t, c)
	f := subscribe(t, url, "view=list")
	f.next()
	f.frames = 0
	started := time.Now()
	const n = 3000
	go func() {
		for i := range n {
			s.events <- putEntry("hot", "a", 9, program(fmt.Sprintf("turn-%d.", i)))
		}
	}()
	f.readUntil(func() bool { return strings.Contains(f.rows["etcd/lock/hot"], fmt.Sprintf("turn-%d.", n-1)) })
	maxFrames := int(time.Since(started)/(50*time.Millisecond)) + 2
	require.LessOrEqual(t, f.frames, maxFrames, "frames for %d changes", n)
}

func TestStreamSkipsUpdatesForSlowViewer(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, url := startConsole(t, nil, s)
	c.stream.Timing.Frame, c.stream.Timing.Write, c.stream.Timing.Pong = time.Nanosecond, time.Minute, time.Minute
	s.load(t)
	awaitLive(t, c)
	f := subscribe(t, url, "view=list")
	f.next()
	f.frames = 0
	const locks, rounds = 20, 150
	label := strings.Repeat("x", 200)
	for i := range rounds {
		for k := range locks {
			s.emit(t, putEntry(fmt.Sprint("hot-", k), "a", 9, recipes.Owner{Program: fmt.Sprintf("turn-%d.", i), Label: label, User: label, Host: label}))
		}
	}
	last := fmt.Sprintf("turn-%d.", rounds-1)
	complete := func() bool {
		for k := range locks {
			if !strings.Contains(f.rows[fmt.Sprint("etcd/lock/hot-", k)], last) {
				return false
			}
		}
		return true
	}
	rows := 0
	for !complete() {
		rows += len(f.next().Rows)
	}
	require.Less(t, rows, locks*rounds/2, "a slow viewer skips superseded updates")
}

func TestStreamSplitsLargeSnapshot(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const n = 2*stream.MaxRows + 7
	_, url, _ := startSynced(t, nil, numberedLocks(n, "lock-%d")...)
	f := subscribe(t, url, "view=list")
	all := map[string]string{}
	for i := range 3 {
		m := f.next()
		require.Equal(t, "snapshot", m.Type)
		require.Equal(t, i < 2, m.More)
		require.Equal(t, i == 2, len(m.Parts) > 0)
		for _, row := range m.Rows {
			all[row.Key] = row.HTML
		}
	}
	require.Len(t, all, n)
}

func TestStreamClosesOnUnexpectedMessage(t *testing.T) {
	t.Parallel()
	c, url := startConsole(t, nil, newFakeStore("etcd"))
	for _, message := range []string{"unlock", strings.Repeat("x", 100<<10)} {
		f := subscribe(t, url, "view=list")
		_ = f.conn.WriteMessage(websocket.TextMessage, []byte(message)) // the server may disconnect during the write
		eventually(t, "the viewer should be disconnected", func() bool { return viewerCount(c) == 0 })
	}
}

func viewerCount(c *Console) int {
	n, _ := c.stream.Clients()
	return n
}

func TestStreamDropsUnresponsiveViewer(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newFakeStore("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: newWatchClient(t, s)}}, nil))
	c.stream.Timing = stream.Timing{Frame: time.Millisecond, Heartbeat: 20 * time.Millisecond, Pong: 2 * time.Second, Write: 10 * time.Second}
	url := serve(t, c)
	alive := subscribe(t, url, "view=list")
	subscribe(t, url, "view=list") // does not read, and so does not answer pings
	var beats atomic.Int64
	go func() {
		for {
			if _, _, err := alive.conn.ReadMessage(); err != nil {
				return
			}
			beats.Add(1)
		}
	}()
	require.Equal(t, 2, viewerCount(c))
	eventually(t, "the unresponsive viewer should be disconnected", func() bool { return viewerCount(c) == 1 })
	enough := beats.Load() + 150 // longer than the pong timeout
	eventually(t, "the responsive viewer should get heartbeats", func() bool { return beats.Load() > enough })
	require.Equal(t, 1, viewerCount(c), "the responsive viewer stays connected")
	require.NoError(t, alive.conn.Close())
	eventually(t, "all viewers should be disconnected", func() bool { return viewerCount(c) == 0 })
}

// TestStreamStaysOpenUnderConstantUpdates sends an update in every frame for longer than the pong timeout.
func TestStreamStaysOpenUnderConstantUpdates(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newFakeStore("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: newWatchClient(t, s)}}, nil))
	c.stream.Timing = stream.Timing{Frame: 50 * time.Millisecond, Heartbeat: 100 * time.Millisecond, Pong: 2 * time.Second, Write: 10 * time.Second}
	url := serve(t, c)
	s.load(t)
	awaitLive(t, c)
	f := subscribe(t, url, "view=list")
	started := time.Now()
	for turn := 0; time.Since(started) < 2*c.stream.Timing.Pong; turn++ {
		s.emit(t, putEntry("hot", "a", 9, program(fmt.Sprintf("turn-%d.", turn))))
		f.readUntil(func() bool { return strings.Contains(f.rows["etcd/lock/hot"], fmt.Sprintf("turn-%d.", turn)) })
	}
	require.Equal(t, 1, viewerCount(c))
}

func TestStreamClosesOnShutdown(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: newWatchClient(t, s)}}, nil))
	c.stream.Timing.Frame, c.stream.Timing.Write, c.stream.Timing.Pong = time.Nanosecond, time.Hour, time.Hour
	ctx, cancel := context.WithCancel(context.Background())
	ran := make(chan error, 1)
	go func() { ran <- c.Run(ctx) }()
	server := listen(t, c)
	f := subscribe(t, server, "view=list")

	s.load(t)
	big := strings.Repeat("x", 250)
	for i := range 1000 { // fill the buffers so that the server blocks in a write
		s.emit(t, putEntry(fmt.Sprint("lock-", i), "a", uint64(i+1), recipes.Owner{Program: big, Label: big, User: big}))
	}
	cancel()
	select {
	case err := <-ran:
		require.NoError(t, err)
	case <-time.After(waitTimeout):
		t.Fatal("Run did not return")
	}
	require.Zero(t, viewerCount(c))
	require.Equal(t, live.StateLost, c.model.Backends()[0].State, "pages report that the backend is no longer live")
	_, response, err := websocket.DefaultDialer.Dial(strings.Replace(server, "http", "ws", 1)+"/socket", nil)
	require.Error(t, err)
	require.Equal(t, http.StatusServiceUnavailable, response.StatusCode)
	response.Body.Close()
	require.Error(t, c.Run(ctx), "Run may be called only once")
	_ = f.conn.Close()
}

func TestStreamRejectsInvalidConnections(t *testing.T) {
	t.Parallel()
	_, url := startConsole(t, &Options{MaxViewers: 1}, newFakeStore("etcd"))
	dial := func(query string, header http.Header) int {
		conn, response, err := websocket.DefaultDialer.Dial(strings.Replace(url, "http", "ws", 1)+"/socket?"+query, header)
		if err == nil {
			_ = conn.Close()
		}
		require.NotNil(t, response)
		response.Body.Close()
		return response.StatusCode
	}
	require.Equal(t, http.StatusForbidden, dial("", http.Header{"Origin": {"https://evil.example"}}))
	require.Equal(t, http.StatusMisdirectedRequest, dial("", http.Header{"Host": {"evil.example"}}))
	require.Equal(t, http.StatusNotFound, dial("view=object&backend=nope&name=x", nil))
	response, _ := get(t, url+"/socket")
	require.Equal(t, http.StatusBadRequest, response.code)
	subscribe(t, url, "view=list")
	require.Equal(t, http.StatusServiceUnavailable, dial("", nil))
}

// TestStreamServesWindowQueries checks that the list page can request other rows over its connection, and that other
// views may not send messages.
func TestStreamServesWindowQueries(t *testing.T) {
	t.Parallel()
	c, url, _ := startSynced(t, nil, putEntry("a", "1", 5, program("p")), putEntry("b", "2", 6, program("p")), putEntry("c", "3", 7, program("q")))
	f := subscribe(t, url, "view=rows&count=2")
	readWindow := func(number int) string {
		t.Helper()
		for {
			require.NoError(t, f.conn.SetReadDeadline(time.Now().Add(waitTimeout)))
			var m struct {
				Type                 string
				Number, Found, Total int
				Keys                 []string
				Rows                 []rowMessage
			}
			require.NoError(t, f.conn.ReadJSON(&m))
			if m.Type == "window" && m.Number == number {
				return fmt.Sprint(m.Keys, len(m.Rows), m.Found, m.Total)
			}
		}
	}
	require.Equal(t, "[etcd/lock/a etcd/lock/b] 2 3 3", readWindow(0))
	require.NoError(t, f.conn.WriteJSON(stream.Query{Number: 1, Count: 2, Sort: "-name"}))
	require.Equal(t, "[etcd/lock/c etcd/lock/b] 1 3 3", readWindow(1))
	require.NoError(t, f.conn.WriteJSON(stream.Query{Number: 2, Count: 2, Text: "Q"}))
	require.Equal(t, "[etcd/lock/c] 0 1 3", readWindow(2))
	require.NoError(t, f.conn.WriteJSON(stream.Query{Number: 3, Count: 2, Text: "nothing"}))
	require.Equal(t, "[] 0 0 3", readWindow(3))
	require.NoError(t, f.conn.WriteMessage(websocket.TextMessage, []byte("hello")))
	list := subscribe(t, url, "view=list")
	require.NoError(t, list.conn.WriteJSON(stream.Query{}))
	eventually(t, "both viewers should be disconnected", func() bool { return viewerCount(c) == 0 })
	eventually(t, "unused listings should be discarded", func() bool { return c.model.Stats().Listings == 1 })
}
