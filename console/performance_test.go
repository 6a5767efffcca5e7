package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/stream"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// measureAllocs serves a page and returns the bytes allocated and the page. No other test may run concurrently.
func measureAllocs(t *testing.T, c *Console, path string) (uint64, string) {
	t.Helper()
	var before, after runtime.MemStats
	recorder := httptest.NewRecorder()
	request := httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil)
	runtime.ReadMemStats(&before)
	c.ServeHTTP(recorder, request)
	runtime.ReadMemStats(&after)
	require.Equal(t, http.StatusOK, recorder.Code, path)
	return after.TotalAlloc - before.TotalAlloc, recorder.Body.String()
}

// TestPageAllocationsAreBounded checks that the cost of a page depends on what it shows, not on the size of the object.
func TestPageAllocationsAreBounded(t *testing.T) { //nolint:paralleltest // measures the allocations of the whole process
	tier.Long(t)
	long := strings.Repeat("x", 256<<10)
	keys := make([]string, 50_000)
	for i := range keys {
		keys[i] = fmt.Sprintf(`{"key":"order/%d","value":1}`, i)
	}
	for _, test := range []struct {
		kind   recipes.Kind
		name   string
		want   string // text on the object's page
		events []driver.Event
	}{
		{recipes.KindRegister, "nested", "[\n  [\n    [", []driver.Event{
			putValue(driver.SpaceRegister, "nested", 1, nestedJSON(5000), appOn("a")),
		}},
		{recipes.KindRegister, "nested and long", "[\n  [\n    [", []driver.Event{
			putValue(driver.SpaceRegister, "nested and long", 1, nestedJSON(119_000), appOn("a")),
		}},
		{recipes.KindMutex, "long", "xxx…", []driver.Event{
			putEntry("long", "a", 1, recipes.Owner{Program: long, Host: long, User: long, Label: long}),
		}},
		{recipes.KindGroup, "talkative", "300 more not shown", generate(500, func(i int) driver.Event {
			return putMember(driver.SpaceGroup, "talkative", fmt.Sprint("g", i), uint64(i+1), recipes.KindGroup, `"published":"`+long[:64<<10]+`"`, appOn("a"))
		})},
		{recipes.KindQueue, "mail", "50 of 20000 items", generate(20_000, func(i int) driver.Event {
			return putItem(fmt.Sprint("item-", i), uint64(i+1), "", appOn("a"))
		})},
		{recipes.KindOnce, "pay", "49800 older", []driver.Event{
			putValue(driver.SpaceResult, "pay", 1, "["+strings.Join(keys, ",")+"]", appOn("a")),
		}},
		{recipes.KindSemaphore, "pool", "2000000000 of 2000000000", []driver.Event{
			putMember(driver.SpaceLock, "pool", "s1", 1, recipes.KindSemaphore, `"permits":2000000000,"limit":2000000000`, appOn("a")),
			putValue(driver.SpaceLimit, "pool", 2, "2000000000", appOn("a")),
		}},
		{recipes.KindLatch, "ready", "1 of 2000000000", []driver.Event{
			putValue(driver.SpaceLatch, "ready", 1, `{"id":"x","total":2000000000,"left":1999999999}`, appOn("a")),
		}},
		{recipes.KindPartition, "ingest", "2048 of 4096", append(generate(2048, func(i int) driver.Event {
			return putMember(driver.SpaceShard, fmt.Sprint("ingest", driver.PartSeparator, 2*i), "s", 2, "shard", `"published":{"member":"one","shards":4096}`, appOn("a"))
		}), putMember(driver.SpacePartition, "ingest", "s", 1, recipes.KindGroup, `"published":{"member":"one","shards":4096}`, appOn("a")))},
	} {
		t.Run(test.name, func(t *testing.T) { //nolint:paralleltest // as above
			c, _, _ := startSynced(t, &Options{ShowValues: true}, test.events...)
			bytes, page := measureAllocs(t, c, "/locks")
			require.Contains(t, page, `data-name="`+test.name+`"`)
			require.Less(t, bytes, uint64(1<<20))
			bytes, page = measureAllocs(t, c, fmt.Sprintf("/object?backend=etcd&kind=%s&name=%s", test.kind, url.QueryEscape(test.name)))
			require.Contains(t, page, test.want)
			require.Less(t, bytes, uint64(8<<20))
		})
	}
}

// BenchmarkSecond measures one second in which 1,000 of 50,000 objects change while 200 pages show windows of the list,
// with 50 different filters.
func BenchmarkSecond(b *testing.B) {
	const objects, viewers, changes, frames = 50_000, 200, 1000, 10
	c := must(New([]Backend{{Name: "etcd", Client: newWatchClient(b, newFakeStore("etcd"))}}, nil))
	b.Cleanup(c.model.Close)
	c.watchers[0].Synced()
	hold := func(i, turn int) {
		since := time.Now()
		c.watchers[0].Apply(recipes.Object{
			Kind: recipes.KindMutex, Name: fmt.Sprintf("jobs/%06d", i), Holding: 1, HeldSince: since, HoldingSince: []time.Time{since},
			Entries: []recipes.Entry{{
				ID: fmt.Sprint(turn), Kind: recipes.KindMutex, Since: since, Token: uint64(turn), Session: fmt.Sprint("session-", i),
				Owner: recipes.Owner{Program: "worker", Host: fmt.Sprint("web-", i%100), User: "ann", PID: i},
			}},
		})
	}
	for i := range objects {
		hold(i, 1)
	}
	feeds := make([]stream.Feed, viewers)
	for i := range feeds {
		q := stream.Query{Count: 110, First: 37 * i}
		if i%2 == 1 {
			q.Text = fmt.Sprint(i % 50)
		}
		feeds[i] = stream.NewWindowFeed(c.pages, q)
		feeds[i].Next()
	}
	turn := 1
	for b.Loop() {
		for range frames {
			for range changes / frames {
				turn++
				hold(turn*7919%objects, turn)
			}
			for _, feed := range feeds {
				if update, _ := feed.Next(); update != nil {
					update.Messages()(func([][]byte) bool { return true })
				}
			}
		}
	}
}
