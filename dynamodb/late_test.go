package dynamodb_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/recipes"
)

// A recorder is a proxy that keeps a client's writes, so that a test can deliver them again.
type recorder struct {
	addr   string
	server http.Handler

	mu     sync.Mutex
	writes []func(http.ResponseWriter)
	faults map[int]fault // by index in writes
}

type fault int

const (
	dropRequest fault = iota + 1
	dropReply
)

func newRecorder(t *testing.T, server *dynaserver.Server, faults map[int]fault) *recorder {
	proxy := httputil.NewSingleHostReverseProxy(&neturl.URL{Scheme: "http", Host: server.Addr()})
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	rec := &recorder{server: proxy, faults: faults}
	proxyServer := httptest.NewServer(rec)
	t.Cleanup(proxyServer.Close)
	rec.addr = proxyServer.Listener.Addr().String()
	return rec
}

func (rec *recorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // the server rejects a truncated request
	header := r.Header.Clone()
	deliver := func(w http.ResponseWriter) {
		request := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(body))
		request.Header = header
		rec.server.ServeHTTP(w, request)
	}
	var f fault
	if header.Get("X-Amz-Target") == "DynamoDB_20120810.UpdateItem" {
		rec.mu.Lock()
		f, rec.writes = rec.faults[len(rec.writes)], append(rec.writes, deliver)
		rec.mu.Unlock()
	}
	switch f {
	case dropReply:
		deliver(httptest.NewRecorder())
		fallthrough
	case dropRequest:
		w.WriteHeader(http.StatusServiceUnavailable)
	default:
		deliver(w)
	}
}

func (rec *recorder) recorded() []func(http.ResponseWriter) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	return slices.Clone(rec.writes)
}

// requireInert delivers every recorded write again, and requires that none changes the item.
func (rec *recorder) requireInert(t *testing.T, server *dynaserver.Server, name string) {
	t.Helper()
	client := awsClient(t, server.Addr())
	want := get(t, client, name)
	for i, deliver := range rec.recorded() {
		deliver(httptest.NewRecorder())
		require.Equal(t, want, get(t, client, name), "after another delivery of write %d", i)
	}
}

// noRenewals is a TTL within which a test sees only the writes that it causes.
const noRenewals = "&ttl=1h&poll=20ms"

// testLateWritesHaveNoEffect delivers each write of a hold again later. If an old version reappeared, the item would
// look unchanged to every contender, including the AWS lock client and older lockctl versions.
func testLateWritesHaveNoEffect(t *testing.T, server *dynaserver.Server) {
	for start, item := range map[string]attributes{
		"new":            nil,
		"released":       {"isReleased": text("1"), "fencingToken": number("7")},
		"expired":        {"leaseDuration": text("1"), "fencingToken": number("7")},
		"negative token": {"isReleased": text("1"), "fencingToken": number("-5")},
		"text token":     {"isReleased": text("1"), "fencingToken": text("x")},
	} {
		for loss, faults := range map[string]map[int]fault{
			"no loss": nil, "first request lost": {0: dropRequest}, "second request lost": {1: dropRequest},
			"first reply lost": {0: dropReply}, "second reply lost": {1: dropReply},
		} {
			name := start + ", " + loss
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				rec := newRecorder(t, server, faults)
				c, other := dial(t, url(rec.addr)+noRenewals), dial(t, url(server.Addr())+noRenewals)
				if item != nil {
					put(t, awsClient(t, server.Addr()), foreignLock(name, "1", item))
				}
				h := lock(t, c, name)
				require.NotZero(t, h.Token())
				for value := range 2 { // each is a renewal
					require.NoError(t, h.Publish(testContext(t), value))
				}
				rec.requireInert(t, server, name)
				require.NoError(t, h.Unlock(testContext(t)))
				next := lock(t, other, name)
				require.Greater(t, next.Token(), h.Token())
				require.NoError(t, next.Unlock(testContext(t)))
				rec.requireInert(t, server, name)
			})
		}
	}
}

// testFutureVersionIsTolerated uses items whose versions sort after the client's own, as after a write by a host whose
// clock is ahead. They must still be lockable, renewable, breakable and releasable.
func testFutureVersionIsTolerated(t *testing.T, server *dynaserver.Server) {
	client := awsClient(t, server.Addr())
	future := fmt.Sprintf("v%016xX@1", time.Now().Add(24*time.Hour).UnixMicro())
	for _, version := range []string{future, "v7fffffffffffffff", "vffffffffffffffff", "zzz"} {
		name := "ahead " + version
		c, operator := dial(t, url(server.Addr())+noRenewals), dial(t, url(server.Addr()))
		put(t, client, foreignLock(name, version, attributes{"isReleased": text("1")}))
		h, err := mutex(t, c, name).TryLock(testContext(t))
		require.NoError(t, err, version)
		if version == future {
			require.Greater(t, fmt.Sprint(get(t, client, name)["recordVersionNumber"]), fmt.Sprint(text(version)))
		}
		require.NoError(t, h.Publish(testContext(t), "renewed"))
		require.NoError(t, h.Unlock(testContext(t)))

		put(t, client, foreignLock(name, version, nil))
		require.NoError(t, operator.BreakNow(testContext(t), name, recipes.Entry{ID: "java"}))
		require.Equal(t, text("1"), get(t, client, name)["isReleased"])
	}
}

// testLateAcquireDoesNotReviveHold duplicates an acquire after another client has replaced the item. The item names the
// former holder again, whose lock must stay lost.
func testLateAcquireDoesNotReviveHold(t *testing.T, server *dynaserver.Server) {
	const name = "regranted"
	rec, client := newRecorder(t, server, nil), awsClient(t, server.Addr())
	require.NoError(t, lock(t, dial(t, url(server.Addr())), name).Unlock(testContext(t)))
	h := lock(t, dial(t, url(rec.addr)+noRenewals), name)
	put(t, client, foreignLock(name, "1", attributes{"isReleased": text("1")}))
	rec.recorded()[0](httptest.NewRecorder())
	require.Equal(t, text(h.SessionID()), get(t, client, name)["ownerName"])
	require.ErrorIs(t, h.Publish(testContext(t), "renewed"), recipes.ErrLost)
}
