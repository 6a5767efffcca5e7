package guides

import (
	"context"
	"net/http"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/ratelimit/httplimit"
	"github.com/lockctl/lockctl/recipes"
)

// limitTenants wraps api in a limit of 100 requests per second for each tenant.
func limitTenants(client *recipes.Client, api http.Handler) (http.Handler, *ratelimit.Limiter, error) {
	limiter, err := ratelimit.New(client, "api", &ratelimit.Options{
		Config:        ratelimit.Config{Rate: ratelimit.PerSecond(100), Burst: 200},
		OnUnavailable: ratelimit.FailOpen, // keep serving if the backend is down
	})
	if err != nil {
		return nil, nil, err
	}
	handler, err := httplimit.New(api, limiter, &httplimit.Options{
		Key:    func(r *http.Request) string { return r.Header.Get("X-Tenant") },
		Exempt: func(r *http.Request) bool { return r.URL.Path == "/healthz" },
	})
	return handler, limiter, err
}

// newPartnerLimiter returns a limiter that admits at most 10 calls in any one-second window.
func newPartnerLimiter(client *recipes.Client) (*ratelimit.Limiter, error) {
	return ratelimit.New(client, "partner-api", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.PerSecond(10), Policy: ratelimit.Window},
	})
}

// callPartner waits until the limiter admits the call.
func callPartner(ctx context.Context, limiter *ratelimit.Limiter, call func(context.Context) error) error {
	if _, err := limiter.Wait(ctx, ""); err != nil {
		return err
	}
	return call(ctx)
}
