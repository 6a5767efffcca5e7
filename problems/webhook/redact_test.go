package webhook

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/problems"
)

func TestRedaction(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ target, text, want string }{
		{"/in?token=QSECRET", "%2Fin%3Ftoken%3DQSECRET", "[redacted]%3F[redacted]"},
		{"/?token=QSECRET", "bad token qsecret", "bad token [redacted]"},
		{"/?k=x7", "got%20x7, not x77", "got%20[redacted], not x77"},
		{"/?k=a%2Fb%20c", "a/b c, a%2fb+c, a%252Fb%2520c", "[redacted], [redacted], [redacted]"},
		{"/?k=a%2Fb%26c", `a\/b\u0026c a&#x2F;b&amp;c`, "[redacted] [redacted]"},
		{"/?k=a+b", "a%2Bb a%20b", "[redacted] [redacted]"},
		{"/?k=%zz;x", "%25zz%3Bx", "[redacted]"},
		{"/?c2VjcmV0==", "c2VjcmV0", "[redacted]"},
		{"/hooks/abc", "no hooks match abc", "no hooks match [redacted]"},
		{"/hooks/cl%C3%A9", "clé cl%c3%a9 cl\\u00e9", "[redacted] [redacted] [redacted]"},
		{"/api/v2/alerts", "parsing alerts: 100% &bad; \xff%", "parsing alerts: 100% &bad; \xff%"},
	} {
		u, err := url.Parse("http://localhost" + tc.target)
		require.NoError(t, err)
		require.Equal(t, tc.want, newRedactor(u, nil, "").redact(tc.text), tc.target)
	}
}

func TestLogIdentifiesReceiverAndReportsRecoveryOnce(t *testing.T) {
	t.Parallel()
	var repaired atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/second" && !repaired.Load() {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	t.Cleanup(server.Close)
	log := make(chan string, 100)
	s := startSender(t, Options{
		Webhooks: []problems.Webhook{{URL: server.URL + "/first"}, {URL: server.URL + "/second"}},
		Warn:     func(line string) { log <- line },
	})
	s.Tell(started("a"))
	testwait.Eventually(t, "two failures", func() bool { return s.Stats()[1].Failed >= 2 })
	repaired.Store(true)
	testwait.Eventually(t, "the first delivery", func() bool { return s.Stats()[1].Delivered == 1 })
	s.Tell(started("b"))
	testwait.Eventually(t, "the second delivery", func() bool { return s.Stats()[1].Delivered == 2 })
	require.Len(t, log, 2)
	require.Equal(t, "webhook 2 ("+server.URL+"): the receiver returned 401 Unauthorized; retrying", <-log)
	require.Equal(t, "webhook 2 ("+server.URL+"): the receiver accepts notifications again", <-log)
}
