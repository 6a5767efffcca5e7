package guides

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// These tests run in synctest bubbles, where sleeping advances a virtual clock that starts at midnight.

func connect(t *testing.T, server *memory.Server) *recipes.Client {
	t.Helper()
	client, err := memory.Open(server, nil)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// start runs a replica's loop until stop is called or the test ends.
func start(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.ErrorIs(t, <-done, context.Canceled)
	})
	t.Cleanup(stop)
	synctest.Wait()
	return stop
}

func TestNightlyJobRunsOnOneReplicaAndCatchesUp(t *testing.T) {
	tier.Long(t)
	synctest.Test(t, func(t *testing.T) {
		server, ticks := memory.NewServer(), make(chan time.Time, 10)
		replica := func() (stop func()) {
			client := connect(t, server)
			return start(t, func(ctx context.Context) error {
				return runNightly(ctx, client, func(_ context.Context, tick time.Time) error {
					ticks <- tick
					return nil
				})
			})
		}
		stopA, stopB := replica(), replica()
		time.Sleep(4 * time.Hour)
		require.Len(t, ticks, 1)
		first := <-ticks
		require.Equal(t, 3, first.Hour())

		stopA()
		stopB()
		time.Sleep(24 * time.Hour)
		replica()
		time.Sleep(time.Minute)
		require.Len(t, ticks, 1)
		require.Equal(t, first.AddDate(0, 0, 1), <-ticks)
	})
}

func TestObserverFollowsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, terms, targets := memory.NewServer(), make(chan uint64, 10), make(chan string, 10)
		replica := func(address string) (stop func()) {
			client := connect(t, server)
			return start(t, func(ctx context.Context) error {
				return runScheduler(ctx, client, address, func(ctx context.Context, term uint64) error {
					terms <- term
					<-ctx.Done()
					return ctx.Err()
				})
			})
		}
		stopA := replica("a:80")
		replica("b:80")
		scheduler, err := election.New(connect(t, server), "scheduler", nil)
		require.NoError(t, err)
		start(t, func(ctx context.Context) error {
			return followLeader(ctx, scheduler, func(address string) { targets <- address })
		})
		require.Equal(t, "a:80", <-targets)
		require.Len(t, terms, 1)

		stopA()
		require.Empty(t, <-targets)
		require.Equal(t, "b:80", <-targets)
		require.Less(t, <-terms, <-terms)
	})
}

func TestTenantsHaveSeparateLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handler, limiter, err := limitTenants(connect(t, memory.NewServer()), http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		require.NoError(t, err)
		defer func() { require.NoError(t, limiter.Close(t.Context())) }()
		get := func(tenant, path string) int {
			request, response := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
			request.Header.Set("X-Tenant", tenant)
			handler.ServeHTTP(response, request)
			return response.Code
		}
		for range 200 {
			require.Equal(t, http.StatusOK, get("acme", "/"))
		}
		require.Equal(t, http.StatusTooManyRequests, get("acme", "/"))
		require.Equal(t, http.StatusOK, get("acme", "/healthz"))
		require.Equal(t, http.StatusOK, get("globex", "/"))
	})
}

func TestPartnerCallsAreThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter, err := newPartnerLimiter(connect(t, memory.NewServer()))
		require.NoError(t, err)
		defer func() { require.NoError(t, limiter.Close(t.Context())) }()
		var calls []time.Time
		for range 30 {
			require.NoError(t, callPartner(t.Context(), limiter, func(context.Context) error {
				calls = append(calls, time.Now())
				return nil
			}))
		}
		for i := 10; i < len(calls); i++ {
			require.GreaterOrEqual(t, calls[i].Sub(calls[i-10]), time.Second)
		}
	})
}

func TestWorkerRetriesAFailedEmail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, attempts := connect(t, memory.NewServer()), make(chan Email, 10)
		require.NoError(t, enqueueWelcome(t.Context(), client))
		require.NoError(t, enqueueWelcome(t.Context(), client)) // the ID prevents a duplicate
		emails, err := recipes.NewQueue[Email](client, "emails", nil)
		require.NoError(t, err)
		start(t, func(ctx context.Context) error {
			return runWorker(ctx, emails, func(_ context.Context, email Email) error {
				attempts <- email
				if len(attempts) == 1 {
					return errors.New("mailbox full")
				}
				return nil
			})
		})
		time.Sleep(time.Hour)
		require.Len(t, attempts, 2)
		left, err := emails.Len(t.Context())
		require.NoError(t, err)
		require.Zero(t, left)
	})
}

func TestRefreshIsSkippedWhileTheLockIsHeld(t *testing.T) {
	t.Setenv("LOCKCTL_BACKEND", "sqlite::memory:")
	client, err := dialBackend(t.Context())
	require.NoError(t, err)
	defer client.Close()
	mutex, err := client.Mutex("shared", nil)
	require.NoError(t, err)
	errRan := errors.New("the refresh ran")
	refresh := func(context.Context, *recipes.Hold) error { return errRan }
	require.ErrorIs(t, refreshCache(t.Context(), mutex, refresh), errRan)
	require.NoError(t, updateAccount(t.Context(), mutex, func(context.Context, *recipes.Hold) error {
		return refreshCache(t.Context(), mutex, refresh)
	}))
}
