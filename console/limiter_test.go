package console

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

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
