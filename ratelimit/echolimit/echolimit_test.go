package echolimit_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/labstack/echo/v4"
	"github.com/labstack/echo/v4/middleware"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/ratelimit/echolimit"
	"github.com/lockctl/lockctl/ratelimit/httplimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newLimiter returns a limiter that is closed when the test ends, and the link to its store.
func newLimiter(t *testing.T) (*ratelimit.Limiter, *memory.Link) {
	t.Helper()
	link := &memory.Link{}
	client, err := memory.Open(memory.NewServer(), &memory.Options{Link: link})
	require.NoError(t, err)
	l, err := ratelimit.New(client, "api", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Burst: 2}, Timeout: time.Minute,
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, l.Close(context.Background()))
		require.NoError(t, client.Close())
	})
	return l, link
}

func TestMiddleware(t *testing.T) {
	l, _ := newLimiter(t)
	limit, err := echolimit.New(l, &httplimit.Options{Key: httplimit.Together})
	require.NoError(t, err)
	e := echo.New()
	e.Use(limit)
	e.GET("/", func(c echo.Context) error { return c.String(http.StatusOK, "hello") })
	for _, want := range []int{200, 200, 429} {
		w := httptest.NewRecorder()
		e.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
		require.Equal(t, want, w.Code)
		require.NotEmpty(t, w.Header().Get("RateLimit"))
	}
	_, err = echolimit.New(nil, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// TestExempt probes a real server while the store is unreachable, while tokens remain, after they
// are spent, and after the limiter is closed. One probe matches Skipper and the other Exempt.
func TestExempt(t *testing.T) {
	t.Parallel()
	l, link := newLimiter(t)
	limit, err := echolimit.NewWithConfig(l, echolimit.Config{
		// Only the echo.Context knows the route pattern.
		Skipper: middleware.Skipper(func(c echo.Context) bool { return c.Path() == "/health/:check" }),
		Options: httplimit.Options{Exempt: func(r *http.Request) bool { return r.URL.Path == "/metrics" }},
	})
	require.NoError(t, err)
	e := echo.New()
	e.Use(limit)
	for _, route := range []string{"/", "/health/:check", "/metrics"} {
		e.GET(route, func(c echo.Context) error { return c.NoContent(http.StatusNoContent) })
	}
	server := httptest.NewServer(e)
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
		for _, path := range []string{"/health/live", "/metrics"} {
			header := get(path, http.StatusNoContent)
			for _, name := range []string{"RateLimit", "RateLimit-Policy", "Retry-After"} {
				require.Empty(t, header.Values(name), "%s of %s", name, path)
			}
		}
	}

	func() {
		link.StallBoth()
		defer link.Resume()
		probe()
	}()
	for _, want := range []int{http.StatusNoContent, http.StatusNoContent, http.StatusTooManyRequests} {
		probe()
		require.NotEmpty(t, get("/", want).Get("RateLimit"))
	}
	require.NoError(t, l.Close(t.Context()))
	get("/", http.StatusServiceUnavailable)
	probe()
}

func TestOutageIsNotAnExceededLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, link := newLimiter(t)
		limit, err := echolimit.New(l, nil)
		require.NoError(t, err)
		e := echo.New()
		e.Use(limit)
		link.StallBoth()
		defer link.Resume()
		w := httptest.NewRecorder()
		e.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
		require.Equal(t, http.StatusServiceUnavailable, w.Code)
	})
}
