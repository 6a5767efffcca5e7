package httplimit_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/ratelimit/httplimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func newLimiter(t testing.TB, c ratelimit.Config) *ratelimit.Limiter {
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	l, err := ratelimit.New(client, "my api", &ratelimit.Options{Config: c, Timeout: time.Minute})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, l.Close(context.Background()))
		require.NoError(t, client.Close())
	})
	return l
}

var hourly = ratelimit.Config{Rate: ratelimit.Rate{Tokens: 60, Per: time.Hour}, Burst: 2}

// newLinkedLimiter returns a limiter that is closed when the test ends, and the link to its store.
func newLinkedLimiter(t *testing.T) (*ratelimit.Limiter, *memory.Link) {
	t.Helper()
	link := &memory.Link{}
	client, err := memory.Open(memory.NewServer(), &memory.Options{Link: link})
	require.NoError(t, err)
	l, err := ratelimit.New(client, "api", &ratelimit.Options{Config: hourly, Timeout: time.Minute})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, l.Close(context.Background()))
		require.NoError(t, client.Close())
	})
	return l, link
}

func serve(t testing.TB, h http.Handler, from, path string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
	r.RemoteAddr = from
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestHandler(t *testing.T) {
	served := 0
	next := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served++ })
	h, err := httplimit.New(next, newLimiter(t, hourly), nil)
	require.NoError(t, err)
	for i := range 2 {
		w := serve(t, h, "10.0.0.1:1000", "/")
		require.Equal(t, http.StatusOK, w.Code)
		require.Equal(t, `"my-api";q=60;w=3600`, w.Header().Get("RateLimit-Policy"))
		require.Regexp(t, fmt.Sprintf(`^"my-api";r=%d;t=(60|120)$`, 1-i), w.Header().Get("RateLimit"))
		require.Empty(t, w.Header().Get("Retry-After"))
	}
	w := serve(t, h, "10.0.0.1:2000", "/")
	require.Equal(t, http.StatusTooManyRequests, w.Code)
	require.Equal(t, 2, served)
	require.Regexp(t, `^(59|60)$`, w.Header().Get("Retry-After"))
	require.Regexp(t, `^"my-api";r=0;t=(119|120)$`, w.Header().Get("RateLimit"))
	require.Equal(t, "application/problem+json", w.Header().Get("Content-Type"))
	var problem map[string]any
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &problem))
	require.EqualValues(t, 429, problem["status"])
	require.Equal(t, "https://iana.org/assignments/http-problem-types#quota-exceeded", problem["type"])
	require.Equal(t, []any{"my-api"}, problem["violated-policies"])
	require.Equal(t, http.StatusOK, serve(t, h, "10.0.0.2:1", "/").Code, "each address should have its own budget")
}

// Retry-After must last until the spent tokens leave the window.
func TestRetryAfterCoversWindow(t *testing.T) {
	for _, mode := range []ratelimit.Mode{ratelimit.Leased, ratelimit.Exact} {
		c := ratelimit.Config{Rate: ratelimit.Rate{Tokens: 2, Per: time.Hour}, Policy: ratelimit.Window, Mode: mode}
		h, err := httplimit.New(http.NotFoundHandler(), newLimiter(t, c), nil)
		require.NoError(t, err)
		for range 2 {
			require.Equal(t, http.StatusNotFound, serve(t, h, "a:1", "/").Code)
		}
		w := serve(t, h, "a:1", "/")
		require.Equal(t, http.StatusTooManyRequests, w.Code)
		const atLeast = 3590 // and up to a sixteenth more than an hour
		retry, err := strconv.Atoi(w.Header().Get("Retry-After"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, retry, atLeast)
		_, reset, _ := strings.Cut(w.Header().Get("RateLimit"), ";t=")
		seconds, err := strconv.Atoi(reset)
		require.NoError(t, err)
		require.GreaterOrEqual(t, seconds, atLeast)
	}
}

// The outer limiter admits a request that the inner one refuses.
func TestNestedLimitersReportViolatedPolicy(t *testing.T) {
	inner, err := httplimit.New(http.NotFoundHandler(), newLimiter(t, hourly), &httplimit.Options{Policy: "inner"})
	require.NoError(t, err)
	wide := ratelimit.Config{Rate: ratelimit.PerSecond(1000), Burst: 1000}
	outer, err := httplimit.New(inner, newLimiter(t, wide), &httplimit.Options{Policy: "outer"})
	require.NoError(t, err)
	for range 2 {
		require.Equal(t, http.StatusNotFound, serve(t, outer, "a:1", "/").Code)
	}
	w := serve(t, outer, "a:1", "/")
	require.Equal(t, http.StatusTooManyRequests, w.Code)
	require.Len(t, w.Header().Values("RateLimit-Policy"), 2)
	require.Contains(t, w.Body.String(), `"violated-policies":["inner"]`)
}

func TestOptions(t *testing.T) {
	var failed, refused error
	o := &httplimit.Options{
		Key:    httplimit.Together,
		Policy: "all",
		Tokens: func(r *http.Request) int64 {
			switch r.URL.Path {
			case "/free":
				return 0
			case "/much":
				return 9
			}
			return 2
		},
		OnError: func(_ *http.Request, err error) { failed = err },
		Refuse: func(w http.ResponseWriter, r *http.Request, d ratelimit.Decision) {
			refused = d.Err()
			httplimit.Problem(w, r, d)
		},
	}
	l := newLimiter(t, hourly)
	h, err := httplimit.New(http.NotFoundHandler(), l, o)
	require.NoError(t, err)
	require.Equal(t, http.StatusNotFound, serve(t, h, "a:1", "/").Code)
	w := serve(t, h, "b:1", "/")
	require.Equal(t, http.StatusTooManyRequests, w.Code)
	require.True(t, strings.HasPrefix(w.Header().Get("RateLimit"), `"all";r=0`))
	require.Equal(t, http.StatusNotFound, serve(t, h, "b:1", "/free").Code)
	w = serve(t, h, "b:1", "/much")
	require.Equal(t, http.StatusTooManyRequests, w.Code)
	require.Empty(t, w.Header().Get("Retry-After"), "a retry cannot succeed")
	require.ErrorIs(t, refused, ratelimit.ErrTooMany)
	require.NoError(t, l.Close(t.Context()))
	require.Equal(t, http.StatusServiceUnavailable, serve(t, h, "b:1", "/").Code)
	require.ErrorIs(t, failed, recipes.ErrClosed)
	_, err = httplimit.New(http.NotFoundHandler(), l, &httplimit.Options{Policy: `a"b`})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = httplimit.New(http.NotFoundHandler(), nil, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// The request's context expires while the limiter waits for the store.
func TestExpiredContextReturns503(t *testing.T) {
	next := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the handler was called") })
	l, link := newLinkedLimiter(t)
	h, err := httplimit.New(next, l, nil)
	require.NoError(t, err)
	link.StallBoth()
	defer link.Resume()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
	require.Equal(t, http.StatusServiceUnavailable, w.Code)
	require.Contains(t, w.Body.String(), "can't be checked")
}

// TestExempt probes a real server while the store is unreachable, while tokens remain, after they
// are spent, and after the limiter is closed.
func TestExempt(t *testing.T) {
	t.Parallel()
	l, link := newLinkedLimiter(t)
	isProbe := func(r *http.Request) bool { return r.URL.Path == "/healthz" }
	h, err := httplimit.New(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), l, &httplimit.Options{
		Exempt: isProbe,
		Key: func(r *http.Request) string {
			assert.False(t, isProbe(r), "Key was called for an exempt request")
			return ""
		},
		Tokens: func(r *http.Request) int64 {
			assert.False(t, isProbe(r), "Tokens was called for an exempt request")
			return 1
		},
	})
	require.NoError(t, err)
	server := httptest.NewServer(h)
	defer server.Close()
	server.Client().Timeout = 20 * time.Second
	get := func(path string, want int) http.Header {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+path, nil)
		require.NoError(t, err)
		resp, err := server.Client().Do(r)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, want, resp.StatusCode, path)
		return resp.Header
	}
	probe := func() {
		header := get("/healthz", http.StatusOK)
		for _, name := range []string{"RateLimit", "RateLimit-Policy", "Retry-After"} {
			require.Empty(t, header.Values(name), name)
		}
	}

	func() {
		link.StallBoth()
		defer link.Resume()
		probe()
	}()
	for _, want := range []int{http.StatusOK, http.StatusOK, http.StatusTooManyRequests} {
		probe()
		require.NotEmpty(t, get("/", want).Get("RateLimit"))
	}
	require.NoError(t, l.Close(t.Context()))
	get("/", http.StatusServiceUnavailable)
	probe()
}

func TestByAddress(t *testing.T) {
	for from, want := range map[string]string{
		"10.0.0.1:80": "10.0.0.1", "[2001:db8:1:2:3::9]:80": "2001:db8:1:2::/64", "[fe80::1%eth0]:80": "fe80::/64",
		"@": "@", "host:1": "host", "[::ffff:10.0.0.1]:5": "::ffff:10.0.0.1",
	} {
		require.Equal(t, want, httplimit.ByAddress(&http.Request{RemoteAddr: from}), from)
	}
}

func TestOutageIsNotAnExceededLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, link := newLinkedLimiter(t)
		h, err := httplimit.New(http.NotFoundHandler(), l, nil)
		require.NoError(t, err)
		link.StallBoth()
		defer link.Resume()
		w := serve(t, h, "192.0.2.1:1", "/")
		require.Equal(t, http.StatusServiceUnavailable, w.Code)
		require.NotEmpty(t, w.Header().Get("Retry-After"))
		require.Empty(t, w.Header().Get("RateLimit"))
		require.NotContains(t, w.Body.String(), "quota-exceeded")

		h, err = httplimit.New(http.NotFoundHandler(), l, &httplimit.Options{Refuse: func(w http.ResponseWriter, _ *http.Request, d ratelimit.Decision) {
			assert.ErrorIs(t, d.Err(), recipes.ErrUnavailable)
			assert.ErrorIs(t, d.Err(), ratelimit.ErrRefused)
			w.WriteHeader(http.StatusTeapot)
		}})
		require.NoError(t, err)
		require.Equal(t, http.StatusTeapot, serve(t, h, "192.0.2.1:1", "/").Code)
	})
}

func TestShadowModeIsInvisibleToClients(t *testing.T) {
	limiter := newLimiter(t, ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Shadow: true})
	h, err := httplimit.New(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), limiter, nil)
	require.NoError(t, err)
	for range 3 {
		response := serve(t, h, "192.0.2.1:1", "/")
		require.Equal(t, http.StatusOK, response.Code)
		require.Empty(t, response.Header())
	}
}
