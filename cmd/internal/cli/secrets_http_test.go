package cli

import (
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/problems/webhook"
)

// startReceiver serves the webhooks of TestSecretsStayWhereTheyBelong, and returns its URL. The first element of a path is
// the place of a notification. Any other request fails with a response that quotes its URL.
func (s *secretsRun) startReceiver() string {
	keys := map[string]string{"webhook": "secret-signingkey", "trusted": "secret-signingfile"}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil { // the console has stopped
			return
		}
		s.scan("target", "", r.URL.String())
		place := strings.Split(r.URL.Path, "/")[1]
		if keys[place] == "" {
			http.Error(w, "cannot serve "+r.URL.String(), http.StatusServiceUnavailable)
			return
		}
		assert.NoError(s.t, webhook.Verify(r.Header, body, keys[place]))
		var request strings.Builder
		assert.NoError(s.t, r.Header.Write(&request))
		s.scan(place, "notification", request.String()+string(body))
		s.mu.Lock()
		defer s.mu.Unlock()
		s.notified[place] += string(body)
	}))
	s.t.Cleanup(server.Close)
	return server.URL
}

// awaitNotifications waits until both webhooks have been notified of a problem with each of the objects.
func (s *secretsRun) awaitNotifications(names ...string) {
	testwait.Eventually(s.t, "the notifications", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return !slices.ContainsFunc(names, func(name string) bool {
			return !strings.Contains(s.notified["webhook"], name) || !strings.Contains(s.notified["trusted"], name)
		})
	})
}

// A visitor sends requests to a server. Its responses belong to a place.
type visitor struct {
	*secretsRun
	place, addr, token string
}

// visitors returns a caller of the default console, and one who may see everything on the other.
func (s *secretsRun) visitors() []visitor {
	return []visitor{{s, "anonymous", s.vars["CONSOLE"], ""}, {s, "authorized", s.vars["PRIVATE"], "secret-apitoken"}}
}

func (v visitor) header() http.Header {
	if v.token == "" {
		return http.Header{}
	}
	return http.Header{"Authorization": {"Bearer " + v.token}}
}

// request scans a response, and returns its status and body. It posts the body unless that is empty.
func (v visitor) request(path, body string) (status int, _ string) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(testwait.Context(v.t), method, "http://"+v.addr+path, strings.NewReader(body))
	require.NoError(v.t, err)
	request.Header, request.Close = v.header(), true
	response, err := http.DefaultClient.Do(request)
	require.NoError(v.t, err)
	defer response.Body.Close()
	var text strings.Builder
	require.NoError(v.t, response.Header.Write(&text))
	_, err = io.Copy(&text, response.Body)
	require.NoError(v.t, err)
	if path == "/metrics" {
		v.place = "metrics"
	}
	v.scan(v.place, path, text.String())
	return response.StatusCode, text.String()
}

// follow scans the live updates of a view until the console stops. It returns after the first delivery.
func (v visitor) follow(query string) {
	conn, response, err := websocket.DefaultDialer.Dial("ws://"+v.addr+"/socket?"+query, v.header())
	require.NoError(v.t, err, query)
	require.NoError(v.t, response.Body.Close())
	v.t.Cleanup(func() { _ = conn.Close() }) // the console may have closed it
	read := func() error {
		_, message, err := conn.ReadMessage()
		v.scan(v.place, "/socket?"+query, string(message))
		return err
	}
	require.NoError(v.t, read()) // the greeting
	require.NoError(v.t, read())
	v.streams.Go(func() {
		for err := read(); err == nil; err = read() {
			continue
		}
	})
}

// followConsoles subscribes to the sections. The authorized caller would see values that exist only for a moment.
func (s *secretsRun) followConsoles() {
	for _, view := range []string{"list", "rows&count=100", "problems", "overview", "waits", "jobs", "queues"} {
		s.visitors()[0].follow("view=" + view)
	}
}

// plantOverHTTP uses the lock API and the endpoints of "lockctl elect".
func (s *secretsRun) plantOverHTTP() {
	for _, call := range []struct {
		visitor
		path, body string
		status     int
	}{
		{s.visitors()[1], "/api/v1/acquire", `{"name": "pay", "ttl": "1h", "id": "run-1"}`, http.StatusOK},
		{s.visitors()[1], "/api/v1/take", `{"name": "logins", "key": "secret-apiratekey"}`, http.StatusOK},
		{visitor{s, "anonymous", s.vars["PRIVATE"], "secret-wrongtoken"}, "/api/v1/acquire", "{}", http.StatusUnauthorized},
		{visitor{s, "anonymous", s.vars["PRIVATE"], ""}, "/api/objects", "", http.StatusUnauthorized},
		{visitor{s, "anonymous", s.vars["ELECT"], "secret-wrongtoken"}, "/resign", "-", http.StatusForbidden},
		{visitor{s, "anonymous", s.vars["ELECT"], "secret-resigntoken"}, "/resign?for=0s", "-", http.StatusOK},
	} {
		status, text := call.request(call.path, call.body)
		require.Equal(s.t, call.status, status, text)
	}
}

// awaitAuthorized waits until a response for the authorized caller has the given secrets.
func (s *secretsRun) awaitAuthorized(path string, secrets ...string) {
	testwait.Eventually(s.t, "the secrets in "+path, func() bool {
		_, text := s.visitors()[1].request(path, "")
		return !slices.ContainsFunc(secrets, func(secret string) bool { return !strings.Contains(text, "secret-"+secret) })
	})
}

var pageLink = regexp.MustCompile(`href="(/[^"#]*)`)

// crawlConsoles reads the APIs, and follows the links of each console's pages.
func (s *secretsRun) crawlConsoles() {
	for _, v := range s.visitors() {
		pending, seen := []string{
			"/", "/api/objects", "/api/locks", "/api/problems", "/api/history", "/api/history?acts=true", "/api/stats",
			"/audit.csv", "/metrics", "/healthz", "/readyz", "/search?q=secret", "/locks?q=secret",
		}, map[string]bool{}
		for ; len(pending) > 0; pending = pending[1:] {
			u, err := url.Parse(pending[0])
			require.NoError(s.t, err)
			key := u.Path
			for _, name := range []string{"name", "id", "do", "q", "acts"} { // other parameters lead to endless periods and orders
				key += " " + u.Query().Get(name)
			}
			if seen[key] || u.Path == "/act" && v.token != "" { // the control needs no forms
				continue
			}
			seen[key] = true
			status, page := v.request(pending[0], "")
			require.Less(s.t, status, http.StatusInternalServerError, "%s: %s", pending[0], page)
			for _, link := range pageLink.FindAllStringSubmatch(page, -1) {
				pending = append(pending, html.UnescapeString(link[1]))
			}
			if u.Path == "/object" && v.token == "" {
				v.follow("view=object&" + u.RawQuery)
				v.request("/previews?"+url.Values{"backend": u.Query()["backend"], "name": u.Query()["name"], "id": {"mail-1"}}.Encode(), "")
			}
		}
	}
}
