package kubeapi

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/internal/connect/authgrace"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A stub gives every request the same response, and records when each arrived. It lets tests use a fake clock.
type stub struct {
	code             int
	retryAfter, body string
	arrivals         []time.Time
}

func (s *stub) RoundTrip(*http.Request) (*http.Response, error) {
	s.arrivals = append(s.arrivals, time.Now())
	header := http.Header{"Retry-After": {s.retryAfter}, "Date": {"Mon, 01 Jan 2024 00:00:00 GMT"}}
	return &http.Response{StatusCode: s.code, Header: header, Body: io.NopCloser(strings.NewReader(s.body))}, nil
}

func (s *stub) client(t *testing.T) *Client {
	c, err := New(&rest.Config{Host: "http://127.0.0.1", Transport: s})
	require.NoError(t, err)
	return c
}

func doWithin(ctx context.Context, c *Client, timeout time.Duration, method, path string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.Do(ctx, method, path, nil, nil)
}

func TestRetryAfter(t *testing.T) {
	const shuttingDown = `{"kind": "Status", "message": "shutting\u001b[31m down"}`
	for _, test := range []struct {
		method   string
		response stub
		requests int
		pause    time.Duration
		text     string
	}{
		{"POST", stub{code: 429, retryAfter: "3"}, 11, 3 * time.Second, "the API server is throttling requests (429 Too Many Requests, retry after 3s)"},
		{"DELETE", stub{code: 503, retryAfter: "2", body: shuttingDown}, 11, 2 * time.Second, `(503 Service Unavailable, retry after 2s): shutting\x1b[31m down`},
		{"GET", stub{code: 429, retryAfter: "Mon, 01 Jan 2024 00:00:07 GMT"}, 11, 7 * time.Second, "retry after 7s"},
		{"GET", stub{code: 429}, 11, time.Second, "retry after 1s"},
		{"GET", stub{code: 429, retryAfter: "0"}, 11, time.Second, "retry after 1s"},
		{"GET", stub{code: 429, retryAfter: "-5"}, 11, time.Second, "retry after 1s"},
		{"GET", stub{code: 429, retryAfter: "4000000000"}, 11, maxRetryAfter, "retry after 5m0s"},
		{"GET", stub{code: 504, retryAfter: "1"}, 11, time.Second, "could not complete the request"},
		{"DELETE", stub{code: 504, retryAfter: "1"}, 1, 0, "could not complete the request"}, // it may have been applied
		{"GET", stub{code: 503}, 1, 0, "not from a Kubernetes API server"},
		{"GET", stub{code: 404, retryAfter: "1"}, 1, 0, "not from a Kubernetes API server"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &test.response
			require.ErrorContains(t, s.client(t).Do(t.Context(), test.method, "/x", nil, nil), test.text)
			require.Len(t, s.arrivals, test.requests, test.text)
			for i, at := range s.arrivals[1:] {
				require.WithinRange(t, at, s.arrivals[i].Add(test.pause), s.arrivals[i].Add(test.pause*11/10), test.text)
			}
		})
	}
}

func TestPauseAppliesToLaterRequests(t *testing.T) {
	const list, watch = "/x?limit=500", "/x?watch=true"
	for _, test := range []struct {
		throttled, next string
		sent            bool
	}{
		{"/x", "/y", false}, {list, list, false}, {watch, watch, false}, {"/x", watch, false}, {list, "/x", true}, {watch, "/x", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &stub{code: 429, retryAfter: "30"}
			c, start := s.client(t), time.Now()
			require.ErrorContains(t, doWithin(t.Context(), c, 5*time.Second, "GET", test.throttled), "throttling")
			s.code = http.StatusOK
			err := doWithin(t.Context(), c, 5*time.Second, "GET", test.next)
			require.Equal(t, test.sent, err == nil, "%+v: %v", test, err)
			require.Zero(t, time.Since(start), "a pause that does not fit is reported at once")
			require.NoError(t, c.Do(t.Context(), "GET", test.next, nil, nil))
		})
	}
}

func TestCancellationEndsPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		start := time.Now()
		err := (&stub{code: 429, retryAfter: "30"}).client(t).Do(ctx, "GET", "/x", nil, nil)
		require.ErrorIs(t, err, context.Canceled)
		require.ErrorContains(t, err, "throttling")
		require.Equal(t, time.Second, time.Since(start))
	})
}

// TestDueRequestShortensPause retries on the schedule of a holder with a TTL of 16 s.
func TestDueRequestShortensPause(t *testing.T) {
	for retryAfter, firstPause := range map[string]time.Duration{"1": time.Second, "3": 2 * time.Second, "60": 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := &stub{code: 429, retryAfter: retryAfter}
			c, due := s.client(t), time.Now().Add(4*time.Second)
			for time.Since(due) < 2*time.Second {
				require.ErrorContains(t, doWithin(WithDue(t.Context(), due), c, 4*time.Second, "PUT", "/x"), "throttling")
				time.Sleep(800 * time.Millisecond)
			}
			require.InEpsilon(t, firstPause, s.arrivals[1].Sub(s.arrivals[0]), 0.11)
			require.True(t, s.arrivals[len(s.arrivals)-2].After(due), "no attempts just before the deadline")
			require.Less(t, len(s.arrivals), 14)
		})
	}
}

func TestUnauthorized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stub{}
		c := s.client(t)
		respond := func(code int) error {
			s.code = code
			return c.Do(t.Context(), "GET", "/x", nil, nil)
		}
		require.Error(t, respond(http.StatusBadGateway))
		require.ErrorIs(t, respond(http.StatusUnauthorized), driver.ErrDenied)
		require.NoError(t, respond(http.StatusOK))
		err := respond(http.StatusUnauthorized)
		require.ErrorContains(t, err, "its authenticator is unavailable")
		require.NotErrorIs(t, err, driver.ErrDenied)
		time.Sleep(authgrace.Period)
		require.ErrorIs(t, respond(http.StatusUnauthorized), driver.ErrDenied)
	})
}
