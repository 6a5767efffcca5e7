package console

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A refusalFixture is a console that trusts the proxy 10.0.0.7, with a manual clock. It is not running.
type refusalFixture struct {
	*Console
	now time.Time
	log []string
}

func newRefusalFixture(t *testing.T) *refusalFixture {
	f := &refusalFixture{now: time.Now()}
	f.Console = must(New([]Backend{{Name: "etcd", Client: newWatchClient(t, newFakeStore("etcd"))}}, &Options{
		Access:         parsePolicy("rules: [{groups: sre, may: all}]\nuser-header: X-Who"),
		TrustedProxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.7/32")},
		Now:            func() time.Time { return f.now }, Warn: func(line string) { f.log = append(f.log, line) },
	}))
	return f
}

func (f *refusalFixture) send(from, path string, headers ...string) (int, string) {
	r, w := httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil), httptest.NewRecorder()
	r.RemoteAddr = from + ":5000"
	setPairs(r.Header, headers)
	f.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func TestAuthenticationFailuresNameTheirCause(t *testing.T) {
	t.Parallel()
	const untrusted = "it came from 10.0.0.8, which is not a trusted proxy"
	for name, test := range map[string]struct {
		from         string
		headers      []string
		code         int
		want, logged string
	}{
		"anonymous":    {"10.0.0.8", nil, 401, untrusted, ""},
		"untrusted":    {"10.0.0.8", []string{"X-Who", "ann"}, 401, untrusted, "ignored the request's X-Who header, because it trusts only these proxies: [10.0.0.7/32]"},
		"no header":    {"10.0.0.7", []string{"X-Forwarded-User", "ann"}, 401, "sent no X-Who header", "sent no X-Who header"},
		"empty header": {"10.0.0.7", []string{"X-Who", " "}, 401, "sent an empty X-Who header", "from 10.0.0.7"},
		"only email":   {"10.0.0.7", []string{"X-Forwarded-Email", "ann@a.test"}, 401, "user-header: X-Forwarded-Email", "ann@a.test"},
		"wrong token":  {"10.0.0.8", []string{"Authorization", "Bearer s3cret"}, 401, "token is not valid", "token is not valid"},
		"no groups":    {"10.0.0.7", []string{"X-Who", "ann", "X-Forwarded-Groups", ""}, 403, "sent no groups", "User ann has no access"},
		"other groups": {"10.0.0.7", []string{"X-Who", "a\x1bn", "X-Forwarded-Groups", "dev,qa"}, 403, "groups (dev, qa).\n", `User a\x1bn has`},
	} {
		f := newRefusalFixture(t)
		code, body := f.send(test.from, "/api/problems", test.headers...)
		require.Equal(t, test.code, code, name)
		require.Contains(t, body, test.want, name)
		require.NotRegexp(t, `10\.0\.0\.7|sre`, body, "%s: the response reveals the configuration", name)
		log := strings.Join(f.log, "\n")
		require.Contains(t, log, test.logged, name)
		require.Equal(t, test.logged == "", log == "", name)
		require.NotContains(t, body+log, "s3cret", name)
	}

	f := newRefusalFixture(t)
	_, right := f.send("10.0.0.8", "/api/problems", "X-Who", "ann")
	_, wrong := f.send("10.0.0.8", "/api/problems", "X-Guess", "ann")
	require.Equal(t, wrong, right, "an untrusted client must not learn the header's name")
}

func TestForbiddenNamesTheUser(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithAccess(t)
	for _, path := range []string{"/metrics", "/object?backend=etcd&name=jobs/daily"} {
		response, body := fetch(t, http.MethodGet, url+path, userHeader("bob", "billing,qa"))
		require.Equal(t, http.StatusForbidden, response.code, path)
		require.Contains(t, body, "You are authenticated as bob (groups: billing, qa).", path)
	}
}

func TestRefusalLogIsRateLimited(t *testing.T) {
	t.Parallel()
	f := newRefusalFixture(t)
	for i := range 100 {
		f.send("10.0.1."+strconv.Itoa(i), "/", "X-Who", strconv.Itoa(i))
	}
	require.Len(t, f.log, 1)
	f.send("10.0.0.7", "/")
	require.Len(t, f.log, 2, "one cause does not suppress another")
	f.now = f.now.Add(refusalLogInterval)
	f.send("10.0.0.8", "/", "X-Who", "ann")
	require.Len(t, f.log, 3)
	require.Contains(t, f.log[2], "(99 more since the previous message)")
}

func TestDiagnoseReportsOnlyThePagesOwnHandshake(t *testing.T) {
	t.Parallel()
	f := newRefusalFixture(t)
	user := []string{"X-Who", "ann", "X-Forwarded-Groups", "sre"}
	handshake := append([]string{"Sec-WebSocket-Key", "a2V5", "Upgrade", "WebSocket", "Connection", "keep-alive, Upgrade"}, user...)
	f.stream.Close()
	code, _ := f.send("10.0.0.7", "/socket?attempt=1", handshake...)
	require.Equal(t, http.StatusServiceUnavailable, code)
	code, _ = f.send("10.0.0.7", "/socket?attempt=2", append(handshake, "Origin", "http://localhost:81")...)
	require.Equal(t, http.StatusForbidden, code)
	code, _ = f.send("10.0.0.7", "/socket?attempt=3", user...)
	require.Equal(t, http.StatusBadRequest, code)
	require.Len(t, f.log, 2, "a request that is not a handshake is not logged")

	for query, want := range map[string]string{
		"attempt=1": "limit of live connections", "attempt=2&failures=9": "changes the port", "attempt=3&failures=2": "{}", "": "{}",
		"attempt=4&failures=3": "blocks its WebSocket",
	} {
		code, body := f.send("10.0.0.7", "/diagnose?"+query, user...)
		require.Equal(t, http.StatusOK, code, query)
		require.Contains(t, body, want, query)
	}
	code, _ = f.send("10.0.0.8", "/diagnose?attempt=1")
	require.Equal(t, http.StatusUnauthorized, code)
}
