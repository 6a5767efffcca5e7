package console

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const waitTimeout = time.Minute // generous, because CI machines can be slow

// eventually waits for a condition.
func eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	require.Eventually(t, condition, waitTimeout, 5*time.Millisecond, what)
}

// A fakeStore is a driver.Store whose events come from the test.
type fakeStore struct {
	engine string
	events chan driver.Event
}

func newFakeStore(engine string) *fakeStore {
	return &fakeStore{engine: engine, events: make(chan driver.Event)}
}

func (s *fakeStore) Engine() string { return s.engine }
func (s *fakeStore) Close() error   { return nil }

func (s *fakeStore) Connect(context.Context) (driver.Session, error) {
	return nil, errors.New("the console needs no session")
}

func (s *fakeStore) Swap(context.Context, driver.Entry, []byte) (driver.Entry, error) {
	return driver.Entry{}, errors.New("the console writes nothing")
}

func (s *fakeStore) List(context.Context, driver.Scope) ([]driver.Entry, error) {
	return nil, errors.New("the console lists nothing")
}

func (s *fakeStore) Watch(ctx context.Context, _ driver.Scope, sink func(driver.Event)) error {
	for {
		select {
		case ev := <-s.events:
			if ev.Err != nil && errors.Is(ev.Err, driver.ErrDenied) {
				return ev.Err
			}
			sink(ev)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// emit delivers events to the store's watch.
func (s *fakeStore) emit(t testing.TB, events ...driver.Event) {
	t.Helper()
	for _, ev := range events {
		select {
		case s.events <- ev:
		case <-time.After(waitTimeout):
			t.Fatalf("timed out waiting for a watch on the %s backend", s.engine)
		}
	}
}

// putEntry returns an event that adds an entry to the wait queue of a mutex.
func putEntry(name, id string, revision uint64, owner recipes.Owner) driver.Event {
	value := must(json.Marshal(struct {
		Kind string `json:"kind"`
		recipes.Owner
		Timed bool      `json:"timed"`
		Since time.Time `json:"since"`
	}{"mutex", owner, true, time.Now().Add(-time.Minute)}))
	return putRaw(driver.SpaceLock, name, id, revision, string(value))
}

func deleteEntry(name, id string) driver.Event {
	return driver.Event{Type: driver.Delete, Entry: driver.Entry{
		Queue: driver.Queue{Space: driver.SpaceLock, Name: name}, ID: id,
	}}
}

func event(eventType driver.EventType) driver.Event { return driver.Event{Type: eventType} }

func connectionLost(problem string) driver.Event {
	return driver.Event{Type: driver.Lost, Err: errors.New(problem)}
}

// newWatchClient returns a client that implements only Watcher, because a fakeStore delivers each event to just one
// watch.
func newWatchClient(t testing.TB, s *fakeStore) Watcher { return struct{ Watcher }{newClient(t, s)} }

// newClient returns a client that also implements record.Follower.
func newClient(t testing.TB, s *fakeStore) *recipes.Client {
	c := must(recipes.NewClient(s, nil))
	t.Cleanup(func() { c.Close() })
	return c
}

// startConsole runs and serves a console with one backend for each store.
func startConsole(t testing.TB, opts *Options, stores ...*fakeStore) (*Console, string) {
	t.Helper()
	var backends []Backend
	for i, s := range stores {
		name := s.engine
		if i > 0 {
			name += "-" + strconv.Itoa(i+1)
		}
		backends = append(backends, Backend{Name: name, Client: newWatchClient(t, s)})
	}
	c := must(New(backends, opts))
	c.stream.Timing.Frame, c.alerts.Interval, c.model.Linger = time.Millisecond, time.Millisecond, 100*time.Millisecond
	return c, serve(t, c)
}

// startSynced starts a console whose only backend, "etcd", initially has the given entries.
func startSynced(t testing.TB, opts *Options, entries ...driver.Event) (c *Console, url string, s *fakeStore) {
	t.Helper()
	s = newFakeStore("etcd")
	c, url = startConsole(t, opts, s)
	s.load(t, entries...)
	awaitLive(t, c)
	return c, url, s
}

// load replaces the store's contents with the given entries.
func (s *fakeStore) load(t testing.TB, entries ...driver.Event) {
	t.Helper()
	s.emit(t, slices.Concat([]driver.Event{event(driver.Reset)}, entries, []driver.Event{event(driver.Synced)})...)
}

// generate returns n events.
func generate(n int, nth func(i int) driver.Event) (events []driver.Event) {
	for i := range n {
		events = append(events, nth(i))
	}
	return events
}

// runConsole runs a console until stop is called or the test ends.
func runConsole(t testing.TB, c *Console) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-done)
	})
	t.Cleanup(stop)
	return stop
}

// serve runs and serves a console until the test ends, and returns its URL.
func serve(t testing.TB, c *Console) string {
	url := listen(t, c)
	runConsole(t, c)
	return url
}

// listen serves h until the test ends. Send buffers are small, so that a slow client soon blocks the server.
func listen(t testing.TB, h http.Handler) string {
	server := httptest.NewUnstartedServer(h)
	server.Config.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew {
			_ = conn.(*net.TCPConn).SetWriteBuffer(16 << 10) // on failure, the buffer only takes longer to fill
		}
	}
	server.Start()
	t.Cleanup(func() {
		server.Close()
		http.DefaultClient.CloseIdleConnections()
	})
	return server.URL
}

// awaitLive waits until all backends are live.
func awaitLive(t testing.TB, c *Console) {
	t.Helper()
	eventually(t, "the backends should be live", func() bool { return len(live.NotLive(c.model.Backends())) == 0 })
}

// anonymousModel returns the model from which a console without Options.Access serves the test's requests.
func anonymousModel(c *Console) *live.Model {
	return c.scopes.pagesFor(c.anonymousRights(&http.Request{})).Model
}

// An httpResult is the metadata of a response.
type httpResult struct {
	code   int
	header http.Header
	path   string // after redirects
}

// get sends a GET request and returns the response and its body.
func get(t testing.TB, url string) (httpResult, string) {
	t.Helper()
	return fetch(t, http.MethodGet, url, nil)
}

// fetch sends a request with the given headers and returns the response and its body.
func fetch(t testing.TB, method, url string, header http.Header) (httpResult, string) {
	t.Helper()
	request := must(http.NewRequest(method, url, nil))
	request.Host = header.Get("Host")
	for name, values := range header {
		request.Header[name] = values
	}
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return httpResult{response.StatusCode, response.Header, response.Request.URL.Path}, string(body)
}

// getJSON sends a GET request with the given headers and decodes the response.
func getJSON[T any](t testing.TB, url string, header http.Header) (result T) {
	t.Helper()
	response, body := fetch(t, http.MethodGet, url, header)
	require.Equal(t, http.StatusOK, response.code, body)
	require.NoError(t, json.Unmarshal([]byte(body), &result), body)
	return result
}

// setPairs sets form fields or headers from alternating names and values.
func setPairs[T interface{ Set(name, value string) }](dst T, pairs []string) T {
	for i := 0; i < len(pairs); i += 2 {
		dst.Set(pairs[i], pairs[i+1])
	}
	return dst
}

// findAttr returns the unescaped attribute value that the pattern's first group matches in a page.
func findAttr(t testing.TB, page, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(page)
	require.NotNil(t, match, pattern)
	return strings.ReplaceAll(match[1], "&amp;", "&")
}

// must returns the result of a setup call, and panics if the call failed.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}
