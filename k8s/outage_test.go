package k8s_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	authentication "k8s.io/api/authentication/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

// webhookToken is the only token that an authenticator accepts.
const webhookToken = "checked-by-webhook"

// An authenticator is a token webhook, as managed clusters have.
type authenticator struct {
	flags []string // for the API server
	down  atomic.Bool
}

func startAuthenticator(t *testing.T) *authenticator {
	a := &authenticator{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review authentication.TokenReview
		err := json.NewDecoder(r.Body).Decode(&review)
		known := review.Spec.Token == webhookToken
		if err != nil || known && a.down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		review.Status = authentication.TokenReviewStatus{Authenticated: known, User: authentication.UserInfo{Username: "app", Groups: []string{"system:masters"}}}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(review)
	}))
	t.Cleanup(server.Close)
	a.flags = []string{
		"--authentication-token-webhook-config-file=" + writeFile(t, kubeconfig("server: "+server.URL, "")),
		"--authentication-token-webhook-version=v1", "--authentication-token-webhook-cache-ttl=1ms",
	}
	return a
}

func (a *authenticator) testOutage(t *testing.T, c *cluster) {
	ctx := t.Context()
	var rejections [2]atomic.Int64
	connect := func(i int) *recipes.LeaseClient {
		config := intercept(c.Config(c.Addr, webhookToken), func(next http.RoundTripper, r *http.Request) (*http.Response, error) {
			response, err := next.RoundTrip(r)
			if err == nil && response.StatusCode == http.StatusUnauthorized {
				rejections[i].Add(1)
			}
			return response, err
		})
		client := c.client(t, config, leasetest.Options{TTL: time.Hour, Poll: 50 * time.Millisecond})
		_, err := client.Inspect(ctx, "x")
		require.NoError(t, err)
		return client
	}
	holder := connect(0)
	hold := lock(t, holder, "x")
	waiter := locktest.Async(ctx, mutex(t, connect(1), "x").Lock)
	watcher := locktest.Async(ctx, func(ctx context.Context) (lost error, _ error) {
		for change, err := range holder.Watch(ctx, recipes.Filter{}) {
			switch {
			case err != nil || change.Kind == recipes.WatchSynced && lost != nil:
				return lost, err
			case change.Kind == recipes.WatchLost:
				lost = change.Err
			}
		}
		return lost, ctx.Err()
	})
	a.down.Store(true) // takes effect when the server's own cache expires, after 10 s
	testwait.Eventually(t, "repeated rejections", func() bool { return rejections[0].Load() >= 2 && rejections[1].Load() >= 2 })
	_, err := c.client(t, c.Config(c.Addr, webhookToken), noTimers).Inspect(ctx, "x")
	require.ErrorIs(t, err, recipes.ErrDenied, "a new client cannot distinguish the outage from a wrong token")
	unlock := locktest.Async(ctx, func(ctx context.Context) (any, error) { return nil, hold.Unlock(ctx) })
	_, err = holder.Inspect(ctx, "x")
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, "its authenticator is unavailable")

	a.down.Store(false)
	require.NoError(t, unlock.Wait(t).Err)
	require.NoError(t, waiter.Wait(t).Err)
	require.ErrorIs(t, watcher.Granted(t), recipes.ErrUnavailable)
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func intercept(config *rest.Config, f func(next http.RoundTripper, r *http.Request) (*http.Response, error)) *rest.Config {
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return roundTripFunc(func(r *http.Request) (*http.Response, error) { return f(next, r) })
	})
	return config
}

// rejecting returns a client whose requests are rejected, as by API Priority and Fairness, while remaining is positive.
func (c *cluster) rejecting(t *testing.T, ttl time.Duration, code int, retryAfter string) (client *recipes.LeaseClient, remaining *atomic.Int64) {
	remaining = new(atomic.Int64)
	o := leasetest.Options{TTL: ttl, Poll: 10 * time.Millisecond}
	client, err := k8s.Open(reject(c.admin(), remaining, code, retryAfter), &k8s.Options{Namespace: c.namespace, Lease: o.Lease()})
	require.NoError(t, err)
	t.Cleanup(func() {
		// Right after a loss, Close can still report that the lease's release was rejected.
		if err := client.Close(); remaining.Load() <= 0 || !errors.Is(err, recipes.ErrUnavailable) {
			require.NoError(t, err)
		}
	})
	return client, remaining
}

// reject changes config so that requests get the given response while remaining is positive.
func reject(config *rest.Config, remaining *atomic.Int64, code int, retryAfter string) *rest.Config {
	return intercept(config, func(next http.RoundTripper, r *http.Request) (*http.Response, error) {
		if remaining.Add(-1) < 0 {
			return next.RoundTrip(r)
		}
		body := io.NopCloser(strings.NewReader("Too many requests, please try again later.\n"))
		return &http.Response{StatusCode: code, Header: http.Header{"Retry-After": {retryAfter}}, Body: body}, nil
	})
}

func testThrottling(t *testing.T, c *cluster) {
	tier.RealTime(t)
	const many = 1 << 30
	t.Run("OneRejectionIsRetried", func(t *testing.T) {
		client, remaining := c.rejecting(t, time.Hour, http.StatusTooManyRequests, "1")
		remaining.Store(1)
		hold := locktest.Lock(t, mutex(t, client, "once").TryLock)
		remaining.Store(1)
		locktest.Unlock(t, hold)
	})
	t.Run("WaiterPauses", func(t *testing.T) {
		client, remaining := c.rejecting(t, time.Hour, http.StatusTooManyRequests, "200")
		remaining.Store(many)
		_, err := mutex(t, client, "waiter").TryLock(testContext(t))
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.ErrorContains(t, err, "the API server is throttling requests")
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		_, err = mutex(t, client, "waiter").Lock(ctx)
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.EqualValues(t, 1, many-remaining.Load(), "requests")
	})
	for _, code := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusUnauthorized} {
		t.Run(fmt.Sprint("Holder", code), func(t *testing.T) {
			t.Parallel()
			const ttl = 10 * time.Second // leaves more than 3 s after three rejections
			client, remaining := c.rejecting(t, ttl, code, "200")
			hold := lock(t, client, fmt.Sprint("lost-", code))
			remaining.Store(many)

			client, remaining = c.rejecting(t, ttl, code, "200")
			kept := lock(t, client, fmt.Sprint("kept-", code))
			renewAfterRejections(t, kept, remaining)
			locktest.Unlock(t, kept)

			testwait.Await(t, hold.Context().Done(), "the deadline")
			lost := locktest.RequireLost(t, context.Cause(hold.Context()), recipes.LostExpired)
			require.ErrorContains(t, lost, http.StatusText(code))
		})
	}
}

// renewAfterRejections rejects three requests, and waits for the renewal that follows them.
func renewAfterRejections(t *testing.T, hold *recipes.Hold, remaining *atomic.Int64) {
	t.Helper()
	remaining.Store(3)
	deadline := hold.Deadline()
	testwait.Eventually(t, "a renewal after the rejections", func() bool {
		return remaining.Load() < 0 && hold.Deadline().After(deadline) || hold.Context().Err() != nil
	})
	require.NoError(t, context.Cause(hold.Context()))
}

// acceptWrite responds like an API server that stores every object that it receives.
func acceptWrite(r *http.Request) (*http.Response, error) {
	var object unstructured.Unstructured
	if err := json.NewDecoder(r.Body).Decode(&object.Object); err != nil {
		return nil, err
	}
	object.SetUID("uid")
	object.SetResourceVersion("1")
	response := httptest.NewRecorder()
	err := json.NewEncoder(response).Encode(object.Object)
	return response.Result(), err
}

// TestRejectedRenewalPrecedesGracePeriod checks that a holder recovers before the CLI would terminate its command.
func TestRejectedRenewalPrecedesGracePeriod(t *testing.T) {
	t.Parallel()
	const ttl = 15 * time.Second
	for _, code := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusUnauthorized} {
		synctest.Test(t, func(t *testing.T) {
			var remaining atomic.Int64
			config := reject(&rest.Config{Host: "http://127.0.0.1", Transport: roundTripFunc(acceptWrite)}, &remaining, code, "200")
			hold := lock(t, new(cluster).client(t, config, leasetest.Options{TTL: ttl}), "held")
			deadline := hold.Deadline()
			renewAfterRejections(t, hold, &remaining)
			require.Greater(t, time.Until(deadline), ttl/4, "status %d", code)
		})
	}
}
