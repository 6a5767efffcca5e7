package webhook

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/problems"
)

func TestFailureIsExplainedAndCounted(t *testing.T) {
	t.Parallel()
	var requestID atomic.Int64
	for name, tc := range map[string]struct {
		contentType string
		body        func(r *http.Request) string
		want        string
	}{
		"no body":   {"", func(*http.Request) string { return "" }, "Forbidden; retrying"},
		"a reason":  {"", func(*http.Request) string { return "channel_is_archived\n" }, "Forbidden: channel_is_archived; retrying"},
		"lines":     {"", func(*http.Request) string { return "a\r\n\tb\x1b[2J\xff" }, `: a b\x1b[2J\xff; retrying`},
		"long":      {"", func(*http.Request) string { return strings.Repeat("x", 1<<20) }, "x…; retrying"},
		"a new ID":  {"", func(*http.Request) string { return fmt.Sprint("request ", requestID.Add(1)) }, ": request 1; retrying"},
		"a page":    {"text/html", func(*http.Request) string { return "<head><style>p{}</style></head><p>Blocked</p>" }, ": Blocked; retrying"},
		"the URL":   {"", func(r *http.Request) string { return "Cannot POST " + r.RequestURI }, ": Cannot POST [redacted]?[redacted]; retrying"},
		"its parts": {"", func(r *http.Request) string { return "no hook SECRET-path for " + r.URL.Query().Get("key") }, ": no hook [redacted] for [redacted];"},
		"escaped":   {"", func(r *http.Request) string { return url.QueryEscape(r.URL.Path) }, ": [redacted];"},
		"headers": {"", func(r *http.Request) string {
			return r.Header.Get("Authorization") + " " + r.Header.Get(SignatureHeader) + " SECRET-pw SECRET-key"
		}, ": Basic [redacted] [redacted] [redacted] [redacted];"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var repaired atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !repaired.Load() {
					w.Header().Set("Content-Type", tc.contentType)
					w.WriteHeader(http.StatusForbidden)
					_, _ = w.Write([]byte(tc.body(r))) // the sender may stop reading
				}
			}))
			t.Cleanup(server.Close)
			warnings := make(chan string, 1000)
			s := startSender(t, Options{
				Webhooks: []problems.Webhook{{URL: strings.Replace(server.URL, "//", "//ann:SECRET-pw@", 1) + "/hook/SECRET-path?key=SECRET%20query"}},
				Secret:   "SECRET-key", Warn: func(problem string) { warnings <- problem },
			})
			s.Tell(started("a"))
			testwait.Eventually(t, "three failures", func() bool { return s.Stats()[0].Failed >= 3 })
			require.Equal(t, 1, s.Stats()[0].Pending)
			require.Len(t, warnings, 1)
			warning := <-warnings
			require.Contains(t, warning, tc.want)
			require.NotContains(t, warning, "SECRET")
			require.Less(t, len(warning), 500)

			repaired.Store(true)
			testwait.Eventually(t, "the delivery", func() bool { return s.Stats()[0].Delivered == 1 })
			require.Zero(t, s.Stats()[0].Pending)
		})
	}
}

func TestUpdateChangesRetriesButSendsNothing(t *testing.T) {
	t.Parallel()
	address, got := startReceiver(t, func(r request) int {
		if strings.Contains(r.body, "co") {
			return http.StatusServiceUnavailable
		}
		return http.StatusOK
	})
	s := startSender(t, Options{Webhooks: []problems.Webhook{{URL: address}}})
	s.Tell(started("a"))
	nextRequest(t, got)
	current := problem("a")
	current.Text = "held by bob"
	s.Update([]problems.Problem{current})
	testwait.Eventually(t, "the delivery", func() bool { return s.Stats()[0].Delivered == 1 })
	current.Text = "held by co"
	s.Update([]problems.Problem{current})
	require.Zero(t, s.Stats()[0].Pending)
}
