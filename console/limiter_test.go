package console

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestLimiterPageShowsUsage(t *testing.T) {
	t.Parallel()
	url, s := startWithAllKinds(t)
	_, page := get(t, url+"/object?backend=etcd&kind=limiter&name=api")
	text := textOf(page)
	for _, want := range []string{"Limit 100/s, burst 50", "Mode leased", "Available 20", "Leased 30", "app@api-1:7 30 80 active", "500 admitted", "20 rejected"} {
		require.Contains(t, text, want)
	}
	require.NotContains(t, text, "degraded")
	viewer := subscribe(t, url, "view=object&backend=etcd&kind=limiter&name=api")
	viewer.next()
	old := putValue(driver.SpaceRate, "api", 40, "", appOn("api-1"))
	s.emit(t, putValue(driver.SpaceRate, "api", 50, strings.Replace(limiterRecord(900, 60), `"demand":80`, `"demand":80,"degraded":true`, 1), appOn("api-1")),
		driver.Event{Type: driver.Delete, Entry: old.Entry})
	viewer.readUntil(func() bool {
		part := viewer.parts["object"]
		return strings.Contains(textOf(part), "900 admitted") && strings.Contains(part, "Tokens per second, last minute") &&
			strings.Contains(textOf(part), "degraded")
	})
	s.emit(t, putValue(driver.SpaceRate, "api", 60, "7", appOn("api-1")), driver.Event{Type: driver.Delete, Entry: putValue(driver.SpaceRate, "api", 50, "", appOn("")).Entry})
	viewer.waitForText("The stored state of this limiter is malformed.")
}

func TestIdleKeyHasAPageAndInheritsSettings(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newFixture(t, &Options{AllowChanges: true})
	config := ratelimit.Config{Rate: ratelimit.Rate{Tokens: 100, Per: time.Hour}, Policy: ratelimit.Window, Mode: ratelimit.Exact}
	must(ratelimit.Set(ctx, s.client, "api", config))
	s.waitForObject(recipes.KindLimiter, "api", hasState)
	_, page := get(t, s.url+"/object?backend=mem&kind=limiter&name=api/acme")
	require.Contains(t, textOf(page), "Limit 100/h, sliding window Available 100 Inherited from api This key is idle.")
	_, page = get(t, s.url+"/object?backend=mem&kind=limiter&name=other/acme")
	require.NotContains(t, page, "idle")

	viewer := subscribe(t, s.url, "view=object&backend=mem&kind=limiter&name=api/acme")
	viewer.next()
	config.Slack = 3
	must(ratelimit.Set(ctx, s.client, "api", config))
	viewer.waitForText("100/h, sliding window, slack 3")

	form := s.loadForm("limit", recipes.KindLimiter, "api/acme")
	require.Equal(t, "100/h", form.Get("rate"))
	form.Set("rate", "1000/h")
	form.Set("shadow", "true")
	s.submit(form)
	stored := must(ratelimit.Inspect(ctx, s.client, "api/acme")).Config
	require.Equal(t, "exact 1000/h, sliding window, slack 3, shadow mode", string(stored.Mode)+" "+operate.Allows(stored))

	require.True(t, must(ratelimit.Take(ctx, s.client, "api", "acme", 2000, nil)).ShadowDenied)
	viewer.waitForText("Shadow mode admitted 2000 more that would have been rejected.")
	form.Del("shadow") // as from an older script
	s.submit(form)
	require.True(t, must(ratelimit.Inspect(ctx, s.client, "api/acme")).Config.Shadow)
	_, metrics := get(t, s.url+"/metrics")
	require.Regexp(t, `limiter_tokens_total\{.*outcome="shadow_refused"\} 2000\n`, metrics)
}

func TestKeyPageFollowsItsLimiter(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newFixture(t, &Options{ShowValues: true})
	must(ratelimit.Set(ctx, s.client, "api", ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Shadow: true}))
	must(ratelimit.Take(ctx, s.client, "api", "acme", 1, nil))
	s.waitForObject(recipes.KindLimiter, "api/acme", hasState)
	viewer := subscribe(t, s.url, "view=object&backend=mem&kind=limiter&name=api/acme")
	viewer.waitForText("1/h, burst 1, shadow mode")
	must(ratelimit.Set(ctx, s.client, "api", ratelimit.Config{Rate: ratelimit.Rate{Tokens: 2, Per: time.Hour}}))
	viewer.waitForText("2/h, burst 1 Mode")
}
