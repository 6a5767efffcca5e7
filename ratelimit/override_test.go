package ratelimit_test

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestOverriddenConfigIsLoggedOncePerChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, warnings := t.Context(), make(chan error, 1000)
		client, err := memory.Open(memory.NewServer(), &memory.Options{Client: recipes.ClientOptions{
			Trace: &recipes.Trace{Warned: func(_ context.Context, err error) { warnings <- err }},
		}})
		require.NoError(t, err)
		defer client.Close()
		config := func(rate int64) ratelimit.Config { return ratelimit.Config{Rate: ratelimit.PerSecond(rate), Burst: 10} }
		limiter, err := ratelimit.New(client, "api", &ratelimit.Options{Config: config(5)})
		require.NoError(t, err)
		defer func() { require.NoError(t, limiter.Close(ctx)) }()

		for _, stored := range []int64{7, 8, 5, 8} {
			_, err := ratelimit.Set(ctx, client, "api", config(stored))
			require.NoError(t, err)
			for i := range 10 {
				_, err := limiter.Allow(ctx, strconv.Itoa(i%3))
				require.NoError(t, err)
				for _, opts := range []*ratelimit.Options{nil, {Config: config(5)}, {Config: config(6), OnChange: func(string, ratelimit.Config) {}}} {
					_, err = ratelimit.Take(ctx, client, "api", "", 1, opts)
					require.NoError(t, err)
				}
				time.Sleep(300 * time.Millisecond)
			}
			if stored != 5 {
				require.Len(t, warnings, 1)
				require.ErrorContains(t, <-warnings, ": rate "+config(stored).Rate.String()+" (not 5/s);")
			}
			require.Empty(t, warnings)
		}
	})
}
