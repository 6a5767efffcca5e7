package elections

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestResignRejectsRemoteAndInvalidRequests(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		from, url, origin string
		status            int
	}{
		"another pod":      {"10.0.0.8:1", "http://127.0.0.1:8701/resign", "", http.StatusForbidden},
		"service mesh":     {"127.0.0.6:1", "http://10.0.0.7:8701/resign", "", http.StatusForbidden},
		"browser":          {"127.0.0.1:1", "http://127.0.0.1:8701/resign", "https://example.com", http.StatusForbidden},
		"invalid duration": {"127.0.0.1:1", "http://localhost:8701/resign?for=90", "", http.StatusBadRequest},
	} {
		c := &candidate{}
		round := c.nextRound(t.Context())
		close(c.roundDone)
		request, reply := httptest.NewRequest(http.MethodPost, tc.url, nil), httptest.NewRecorder()
		request.RemoteAddr = tc.from
		request.Header.Set("Origin", tc.origin)
		c.serveResign(reply, request)
		require.Equal(t, tc.status, reply.Code, name)
		require.NoError(t, round.Err(), name)
	}
}
