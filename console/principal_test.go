package console

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// startWithAccess starts a console with access control that trusts a proxy on loopback. emit sends events from its
// first backend.
func startWithAccess(t *testing.T) (c *Console, url string, emit func(...driver.Event)) {
	policy := parsePolicy(`
rules:
  - {groups: sre, may: all}
  - {groups: billing, clusters: etcd, names: billing/, may: [see, ask]}
  - {groups: auditors, may: see}`)
	a, b := newFakeStore("etcd"), newFakeStore("zookeeper")
	c, url = startConsole(t, &Options{Access: policy, TrustedProxies: loopback}, a, b)
	register := func(name, value string) driver.Event {
		return driver.Event{Type: driver.Put, Entry: driver.Entry{
			Queue: driver.Queue{Space: driver.SpaceRegister, Name: name}, ID: "r" + name, Revision: 9, Value: []byte(value),
		}}
	}
	a.load(t, putEntry("billing/charge", "1", 1, recipes.Owner{Program: "charger"}), putEntry("jobs/daily", "2", 2, recipes.Owner{Program: "report"}),
		register("billing/key", `{"kind":"register","value":"s3cr3t-value"}`))
	b.load(t, putEntry("billing/old", "3", 3, recipes.Owner{Program: "charger"}))
	awaitLive(t, c)
	return c, url, func(events ...driver.Event) { a.emit(t, events...) }
}

// userHeader returns the headers that a proxy sends for a signed-in user.
func userHeader(name, groups string) http.Header {
	return http.Header{"X-Forwarded-User": {name}, "X-Forwarded-Groups": {groups}}
}

// dialStream opens the update stream with the given headers.
func dialStream(t *testing.T, url, query string, header http.Header) *websocket.Conn {
	t.Helper()
	conn, response, err := websocket.DefaultDialer.Dial("ws"+strings.TrimPrefix(url, "http")+"/socket?"+query, header)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	t.Cleanup(func() { _ = conn.Close() }) // the console may have closed it
	return conn
}

func TestUsersSeeOnlyPermittedObjects(t *testing.T) {
	t.Parallel()
	c, url, emit := startWithAccess(t)
	for groups, want := range map[string][]string{
		"sre":            {"billing/charge", "billing/key", "billing/old", "jobs/daily"},
		"billing,others": {"billing/charge", "billing/key"},
		"auditors":       {"billing/charge", "billing/key", "billing/old", "jobs/daily"},
	} {
		response, page := fetch(t, http.MethodGet, url+"/locks", userHeader("ann", groups))
		require.Equal(t, http.StatusOK, response.code)
		require.Equal(t, want, listedNames(page), groups)
		require.Equal(t, groups == "sre", strings.Contains(page, "s3cr3t-value"), groups)
		require.Equal(t, groups != "billing,others", strings.Contains(page, "zookeeper"), groups)
		_, text := fetch(t, http.MethodGet, url+"/api/objects", userHeader("ann", groups))
		var all Snapshot
		require.NoError(t, json.Unmarshal([]byte(text), &all))
		require.Len(t, *all.Objects, len(want))
		require.Equal(t, groups == "sre", strings.Contains(text, "s3cr3t-value"), groups)
	}
	for path, code := range map[string]int{
		"/object?backend=etcd&name=billing/charge": http.StatusOK, "/object?backend=etcd&name=jobs/daily": http.StatusForbidden,
		"/object?backend=zookeeper-2&name=billing/old": http.StatusNotFound, "/metrics": http.StatusForbidden, "/api/problems": http.StatusOK,
		"/healthz": http.StatusOK,
	} {
		response, _ := fetch(t, http.MethodGet, url+path, userHeader("bob", "billing"))
		require.Equal(t, code, response.code, path)
	}
	for _, unauthorized := range []http.Header{nil, userHeader("", "sre"), userHeader("eve", "visitors")} {
		for _, path := range []string{"/", "/object?backend=etcd&name=jobs/daily", "/api/objects", "/api/problems", "/metrics", "/socket", "/no"} {
			response, page := fetch(t, http.MethodGet, url+path, unauthorized)
			require.Contains(t, []int{http.StatusUnauthorized, http.StatusForbidden}, response.code, path)
			require.NotContains(t, page, "daily")
		}
	}

	// Updates reach only the users who may see them.
	conn := dialStream(t, url, "view=list", userHeader("bob", "billing"))
	emit(putEntry("jobs/secret", "4", 4, recipes.Owner{}), putEntry("billing/charge", "5", 5, recipes.Owner{Program: "refunder"}))
	received := ""
	for !strings.Contains(received, "refunder") {
		_, data, err := conn.ReadMessage()
		require.NoError(t, err)
		received += string(data)
	}
	require.NotContains(t, received, "jobs/")
	emit(deleteEntry("billing/charge", "1"), deleteEntry("billing/charge", "5"))
	eventually(t, "the lock should disappear", func() bool {
		_, page := fetch(t, http.MethodGet, url+"/api/locks", userHeader("bob", "billing"))
		return !strings.Contains(page, "charge")
	})
	require.Len(t, c.scopes.byKey, 2, "users with the same rights share a scope")
}

// TestStreamClosesToReauthenticate checks that pages must reconnect periodically, so that users who lost access stop
// receiving updates.
func TestStreamClosesToReauthenticate(t *testing.T) {
	t.Parallel()
	c, url, _ := startWithAccess(t)
	c.stream.Timing.Reauthenticate = 1
	goingAway := waitForClose(t, dialStream(t, url, "view=list", userHeader("bob", "sre")))
	require.True(t, goingAway, "the console sends a close frame")
}

// waitForClose waits until the console closes a stream, and reports whether it sent a "going away" frame.
func waitForClose(t *testing.T, conn *websocket.Conn) bool {
	t.Helper()
	err := conn.SetReadDeadline(time.Now().Add(waitTimeout))
	for err == nil {
		_, _, err = conn.ReadMessage()
	}
	require.False(t, os.IsTimeout(err), "the stream is still open")
	return websocket.IsCloseError(err, websocket.CloseGoingAway)
}

// TestStreamClosesWhenRightsChange changes rules and a token while streams are open.
func TestStreamClosesWhenRightsChange(t *testing.T) {
	t.Parallel()
	c, url, emit := startWithAccess(t)
	c.stream.Timing.Heartbeat, c.stream.Timing.Pong = 20*time.Millisecond, time.Hour
	kept := dialStream(t, url, "view=list", userHeader("ann", "sre"))
	narrowed := dialStream(t, url, "view=list", userHeader("eve", "auditors"))
	removed := dialStream(t, url, "view=list", userHeader("bob", "billing"))
	token := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(token, []byte("s3cret"), 0o600))
	policy := &access.Policy{
		Rules: []access.Rule{
			{Groups: []string{"sre"}, May: access.Verbs()},
			{Groups: []string{"auditors"}, Names: []string{"jobs/"}, May: []access.Verb{access.See}},
		},
		Tokens: []access.Token{{Name: "ci", Groups: []string{"sre"}, File: token}},
	}
	require.NoError(t, c.SetAccess(policy))
	waitForClose(t, narrowed)
	waitForClose(t, removed)
	_, page := fetch(t, http.MethodGet, url+"/locks", userHeader("eve", "auditors"))
	require.Equal(t, []string{"jobs/daily"}, listedNames(page))
	response, _ := fetch(t, http.MethodGet, url+"/", userHeader("bob", "billing"))
	require.Equal(t, http.StatusForbidden, response.code)

	revoked := dialStream(t, url, "view=list", http.Header{"Authorization": {"Bearer s3cret"}})
	require.NoError(t, os.Remove(token))
	waitForClose(t, revoked)

	emit(putEntry("jobs/later", "4", 4, recipes.Owner{}))
	require.NoError(t, kept.SetReadDeadline(time.Now().Add(waitTimeout)))
	for received := ""; !strings.Contains(received, "later"); {
		_, data, err := kept.ReadMessage()
		require.NoError(t, err, "a stream whose scope is unchanged stays open")
		received = string(data)
	}

	require.ErrorIs(t, c.SetAccess(nil), recipes.ErrInvalid)
	open, _, _ := startWithLocks(t)
	require.ErrorIs(t, open.SetAccess(policy), recipes.ErrInvalid)
}

// TestForwardedHostRequiresTrustedProxy checks the origin of WebSocket requests that arrive through a proxy.
func TestForwardedHostRequiresTrustedProxy(t *testing.T) {
	t.Parallel()
	_, trusting, _ := startWithAccess(t)
	_, other, _ := startWithLocks(t)
	headers := func(more ...string) http.Header {
		h := userHeader("ann", "sre")
		h.Set("Connection", "Upgrade")
		h.Set("Upgrade", "websocket")
		h.Set("Sec-Websocket-Version", "13")
		h.Set("Sec-Websocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")
		return setPairs(h, more)
	}
	for _, c := range []struct {
		url  string
		more []string
		code int
	}{
		{trusting, []string{"Origin", "https://ops.example.com", "X-Forwarded-Host", "ops.example.com"}, http.StatusSwitchingProtocols},
		{trusting, []string{"Origin", "https://evil.example.com", "X-Forwarded-Host", "ops.example.com"}, http.StatusForbidden},
		{other, []string{"Origin", "https://ops.example.com", "X-Forwarded-Host", "ops.example.com"}, http.StatusForbidden},
		{other, []string{"Origin", "https://ops.example.com", "Sec-Fetch-Site", "same-origin"}, http.StatusSwitchingProtocols},
		{other, []string{"Origin", "https://ops.example.com", "Sec-Fetch-Site", "cross-site"}, http.StatusForbidden},
	} {
		request := must(http.NewRequest(http.MethodGet, c.url+"/socket?view=list", nil))
		request.Header = headers(c.more...)
		response, err := http.DefaultTransport.RoundTrip(request)
		require.NoError(t, err)
		require.Equal(t, c.code, response.StatusCode, c.more)
		require.NoError(t, response.Body.Close())
	}
}
