package ratelimit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

func setShadow(t *testing.T, c *recipes.Client, name string, config Config, shadow bool) {
	t.Helper()
	config.Shadow = shadow
	_, err := Set(t.Context(), c, name, config)
	require.NoError(t, err)
}

// A tally counts the outcomes of a fleet's requests.
type tally struct{ spent, rejected, shadowed atomic.Int64 }

func (c *tally) add(d Decision) {
	switch {
	case d.ShadowDenied:
		c.shadowed.Add(1)
	case d.OK:
		c.spent.Add(1)
	default:
		c.rejected.Add(1)
	}
}

// TestShadowIsSwitchedUnderLoad offers four times the rate, and switches the limiter, or the key's override, on and off.
func TestShadowIsSwitchedUnderLoad(t *testing.T) {
	for _, config := range []Config{{Rate: PerSecond(100), Burst: 100}, {Rate: PerSecond(100), Mode: Exact}, {Rate: PerSecond(100), Policy: Window}} {
		for _, c := range []struct{ key, target string }{{"", "api"}, {"ann", "api"}, {"ann", "api/ann"}} {
			t.Run(fmt.Sprint(config.Policy, config.Mode, c), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { switchUnderLoad(t, config, c.key, c.target) })
			})
		}
	}
}

func switchUnderLoad(t *testing.T, config Config, key, target string) {
	fleet := newFleet(t, memory.NewServer(), 1, 4, 0, config)
	client, start := fleet[0].client, time.Now()
	var total tally
	ctx, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for _, l := range fleet {
		callers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				d, err := l.Allow(t.Context(), key)
				assert.NoError(t, err)
				total.add(d)
			}
		})
	}
	for _, shadow := range []bool{false, true, false, true} {
		setShadow(t, client, target, config, shadow)
		time.Sleep(time.Second)
		rejected, shadowed := total.rejected.Load(), total.shadowed.Load()
		time.Sleep(10 * time.Second)
		grown, unchanged := total.rejected.Load()-rejected, total.shadowed.Load()-shadowed
		if shadow {
			grown, unchanged = unchanged, grown
		}
		assert.Zero(t, unchanged, "shadow: %v", shadow)
		assert.Greater(t, grown, int64(2000), "shadow: %v", shadow)
	}
	stop()
	callers.Wait()
	require.LessOrEqual(t, float64(total.spent.Load()), 100+100*time.Since(start).Seconds(), "no switch adds tokens")
	for _, l := range fleet {
		require.NoError(t, l.Close(t.Context()))
	}
	s, err := Inspect(t.Context(), client, KeyName("api", key))
	require.NoError(t, err)
	require.InDelta(t, total.rejected.Load(), s.Denied, 20, "only the requests at a switch may be miscounted")
	require.InDelta(t, total.shadowed.Load(), s.ShadowDenied, 20)
	top, err := TopRefused(t.Context(), client, "api")
	require.NoError(t, err)
	require.Len(t, top, 2)
	require.Equal(t, []any{false, total.rejected.Load(), true, total.shadowed.Load()}, []any{top[0].Shadow, top[0].Tokens, top[1].Shadow, top[1].Tokens})
}

func TestShadowNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config, link := Config{Rate: Rate{1, time.Hour}, Burst: 2}, &memory.Link{}
		client := clientOf(t, newStore(t, memory.NewServer(), &memory.Options{Link: link}))
		defer client.Close()
		l := mustNew(t, client, &Options{Config: config, MaxIdleKeys: 1, OnChange: func(string, Config) {}})
		defer func() { require.NoError(t, l.Close(t.Context())) }()
		requireShadowed := func(key string, n int64, within time.Duration) {
			t.Helper()
			start := time.Now()
			d, err := l.WaitN(t.Context(), key, n)
			require.NoError(t, err)
			require.True(t, d.OK && d.ShadowDenied && d.RetryAfter == 0 && d.Err() == nil, "%+v", d)
			require.LessOrEqual(t, time.Since(start), within)
		}
		require.True(t, mustAllowN(t, l, "ann", 2).OK)
		time.AfterFunc(time.Minute, func() { setShadow(t, client, "api", config, true) })
		requireShadowed("ann", 1, time.Minute+2*time.Second)
		requireShadowed("ann", 1, 0)
		requireShadowed("ann", 3, 0) // more than the burst
		time.Sleep(5 * time.Second)
		requireShadowed("no room", 1, 0)

		link.StallBoth()
		defer link.Resume()
		requireShadowed("ann", 1, DefaultTimeout)
		requireShadowed("new", 1, 2*DefaultTimeout)
	})
}

func TestCanceledShadowReservationAddsNoTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFleet(t, memory.NewServer(), 1, 1, 0, Config{Rate: Rate{1, time.Hour}, Shadow: true})[0]
		for range 3 {
			r, err := l.Reserve(t.Context(), "")
			require.NoError(t, err)
			require.Zero(t, r.Delay())
			r.Cancel()
			require.True(t, mustAllow(t, l, "").ShadowDenied)
		}
	})
}

func TestShadowSurvivesAnOlderRelease(t *testing.T) {
	client := clientOf(t, newStore(t, memory.NewServer(), nil))
	defer client.Close()
	setShadow(t, client, "api", Config{Rate: Rate{1, time.Hour}}, true)
	raw, err := recipes.NewRegisterIn[json.RawMessage](client, driver.SpaceRate, "api")
	require.NoError(t, err)
	_, err = raw.Update(t.Context(), func(stored json.RawMessage) (json.RawMessage, error) {
		require.Contains(t, string(stored), `"shadow":true,`)
		return json.RawMessage(strings.Replace(string(stored), `"shadow":true,`, "", 1)), nil
	})
	require.NoError(t, err)
	d, err := Take(t.Context(), client, "api", "", 2, nil)
	require.NoError(t, err)
	require.True(t, d.OK && d.ShadowDenied)
}

func TestWithRate(t *testing.T) {
	for burst, want := range map[int64]int64{100: 200, 20: 20, 500: 500} {
		require.Equal(t, want, Config{Rate: PerSecond(100), Burst: burst}.WithRate(PerSecond(200)).Limit())
	}
}

func TestShadowAdmitsWithoutWritePermission(t *testing.T) {
	for _, c := range []struct{ key, target string }{{"", "api"}, {"ann", "api"}, {"ann", "api/ann"}} {
		synctest.Test(t, func(t *testing.T) {
			key, server, config := c.key, memory.NewServer(), Config{Rate: PerSecond(10)}
			admin := clientOf(t, newStore(t, server, nil))
			client := clientOf(t, unwritableStore{newStore(t, server, nil), driver.ErrDenied})
			var warnings []error
			ctx := recipes.WithWarnings(t.Context(), func(err error) { warnings = append(warnings, err) })
			setShadow(t, admin, "api", config, false)
			setShadow(t, admin, c.target, config, true)
			l, waiting := mustNew(t, client, nil), mustNew(t, client, nil)
			for _, request := range []func() (Decision, error){
				func() (Decision, error) { return l.Allow(ctx, key) },
				func() (Decision, error) { return l.Wait(ctx, key) },
				func() (Decision, error) { return waiting.Wait(ctx, key) },
				func() (Decision, error) { return Take(ctx, client, "api", key, 1, nil) },
			} {
				d, err := request()
				require.NoError(t, err)
				require.True(t, d.OK && d.ShadowDenied)
			}
			require.Len(t, warnings, 3, "one for each Limiter, and one for Take")
			require.ErrorIs(t, warnings[0], recipes.ErrDenied)

			setShadow(t, admin, c.target, config, false)
			time.Sleep(time.Second)
			_, err := l.Allow(ctx, key)
			require.ErrorIs(t, err, recipes.ErrDenied)
			_, err = Take(ctx, client, "api", key, 1, nil)
			require.ErrorIs(t, err, recipes.ErrDenied)
			_, _ = l.Close(t.Context()), waiting.Close(t.Context()) // they cannot report their counters
			require.NoError(t, errors.Join(client.Close(), admin.Close()))
		})
	}
}
