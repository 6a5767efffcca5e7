package elections

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestResignRequiresALocalCallerWithTheToken(t *testing.T) {
	t.Parallel()
	const local, url, bearer = "127.0.0.1:1", "http://127.0.0.1:8701/resign", "Bearer s3cret"
	for name, tc := range map[string]struct {
		token, from, url, origin, authorization string
		status                                  int
	}{
		"the application":  {"s3cret", local, url, "", bearer, http.StatusOK},
		"another user":     {"s3cret", local, url, "", "", http.StatusForbidden},
		"wrong token":      {"s3cret", local, url, "", "Bearer s3cre", http.StatusForbidden},
		"no token is set":  {"", local, url, "", "Bearer ", http.StatusForbidden},
		"another pod":      {"s3cret", "10.0.0.8:1", url, "", bearer, http.StatusForbidden},
		"service mesh":     {"s3cret", "127.0.0.6:1", "http://10.0.0.7:8701/resign", "", bearer, http.StatusForbidden},
		"browser":          {"s3cret", local, url, "https://example.com", bearer, http.StatusForbidden},
		"invalid duration": {"s3cret", local, "http://localhost:8701/resign?for=90", "", bearer, http.StatusBadRequest},
	} {
		c := &candidate{o: electOptions{resignToken: tc.token}}
		round := c.nextRound(t.Context())
		close(c.roundDone)
		request, reply := httptest.NewRequest(http.MethodPost, tc.url, nil), httptest.NewRecorder()
		request.RemoteAddr = tc.from
		request.Header.Set("Origin", tc.origin)
		request.Header.Set("Authorization", tc.authorization)
		c.serveResign(reply, request)
		require.Equal(t, tc.status, reply.Code, name)
		require.Equal(t, tc.status == http.StatusOK, round.Err() != nil, name)
	}
}
