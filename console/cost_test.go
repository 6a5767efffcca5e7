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

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// allocated is how many bytes are allocated for a page, and the page. No other test may run.
func allocated(t *testing.T, c *Console, path string) (uint64, string) {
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

// TestPagesCostWhatTheyShow has objects that are far larger than what is shown of them.
func TestPagesCostWhatTheyShow(t *testing.T) { //nolint:paralleltest // it counts what the process allocates
	long := strings.Repeat("x", 256<<10)
	many := func(n int, one func(i int) driver.Event) []driver.Event {
		events := make([]driver.Event, 0, n)
		for i := range n {
			events = append(events, one(i))
		}
		return events
	}
	keys := make([]string, 50_000)
	for i := range keys {
		keys[i] = fmt.Sprintf(`{"key":"order/%d","value":1}`, i)
	}
	for _, test := range []struct {
		kind   recipes.Kind
		name   string
		want   string // on its page
		events []driver.Event
	}{
		{recipes.KindRegister, "nested", "[\n  [\n    [", []driver.Event{
			storedOf(driver.SpaceRegister, "nested", 1, nested(5000), app("a")),
		}},
		{recipes.KindRegister, "nested and long", "[\n  [\n    [", []driver.Event{
			storedOf(driver.SpaceRegister, "nested and long", 1, nested(119_000), app("a")),
		}},
		{recipes.KindMutex, "long", "xxx…", []driver.Event{
			put("long", "a", 1, recipes.Owner{Program: long, Host: long, User: long, Label: long}),
		}},
		{recipes.KindGroup, "talkative", "300 more not shown", many(500, func(i int) driver.Event {
			return partOf(driver.SpaceGroup, "talkative", fmt.Sprint("g", i), uint64(i+1), recipes.KindGroup, `"published":"`+long[:64<<10]+`"`, app("a"))
		})},
		{recipes.KindQueue, "mail", "19800 more", many(20_000, func(i int) driver.Event {
			return itemOf(fmt.Sprint("item-", i), uint64(i+1), "", app("a"))
		})},
		{recipes.KindOnce, "pay", "49800 older", []driver.Event{
			storedOf(driver.SpaceResult, "pay", 1, "["+strings.Join(keys, ",")+"]", app("a")),
		}},
		{recipes.KindSemaphore, "pool", "2000000000 of 2000000000", []driver.Event{
			partOf(driver.SpaceLock, "pool", "s1", 1, recipes.KindSemaphore, `"permits":2000000000,"limit":2000000000`, app("a")),
			storedOf(driver.SpaceLimit, "pool", 2, "2000000000", app("a")),
		}},
		{recipes.KindLatch, "ready", "1 of 2000000000", []driver.Event{
			storedOf(driver.SpaceLatch, "ready", 1, `{"id":"x","total":2000000000,"left":1999999999}`, app("a")),
		}},
		{recipes.KindPartition, "ingest", "2048 of 4096", append(many(2048, func(i int) driver.Event {
			return partOf(driver.SpaceShard, fmt.Sprint("ingest", driver.PartSeparator, 2*i), "s", 2, "shard", `"published":{"member":"one","shards":4096}`, app("a"))
		}), partOf(driver.SpacePartition, "ingest", "s", 1, recipes.KindGroup, `"published":{"member":"one","shards":4096}`, app("a")))},
	} {
		t.Run(test.name, func(t *testing.T) { //nolint:paralleltest // as above
			s := newScript("etcd")
			c, _ := start(t, nil, s)
			s.say(t, event(driver.Reset))
			s.say(t, test.events...)
			s.say(t, event(driver.Synced))
			live(t, c)
			bytes, page := allocated(t, c, "/")
			require.Contains(t, page, `data-name="`+test.name+`"`)
			require.Less(t, bytes, uint64(1<<20))
			bytes, page = allocated(t, c, fmt.Sprintf("/object?backend=etcd&kind=%s&name=%s", test.kind, url.QueryEscape(test.name)))
			require.Contains(t, page, test.want)
			require.Less(t, bytes, uint64(8<<20))
		})
	}
}

// TestViewersSleep: of all that happens, a viewer is woken by what its window shows.
func TestViewersSleep(t *testing.T) {
	t.Parallel()
	h := newTestHub(t)
	for i := range 100 {
		h.hold(fmt.Sprintf("lock-%02d", i), true, "1")
	}
	h.mu.Lock()
	h.tellSums = time.NewTimer(time.Hour) // the sums follow later, to all
	h.mu.Unlock()
	top, middle := newPane(h.hub, question{Count: 10}), newPane(h.hub, question{First: 40, Count: 10})
	other := newPane(h.hub, question{Text: "prog-x", Count: 10})
	panes := []*pane{top, middle, other}
	for _, p := range panes {
		p.next()
		defer p.close()
	}
	for _, test := range []struct {
		name  string
		ids   []string
		woken []bool
	}{
		{"lock-05", []string{"1", "2"}, []bool{true, false, false}},
		{"lock-45", []string{"1", "2"}, []bool{false, true, false}},
		{"lock-49", nil, []bool{false, true, false}},
		{"lock-10", []string{"2"}, []bool{false, false, false}},
		{"lock-50", []string{"2"}, []bool{false, false, false}},
		{"lock-20-and-a-half", []string{"1"}, []bool{false, false, false}}, // before the window, which stays with its rows
		{"a", []string{"1"}, []bool{true, false, false}},
		{"z", []string{"x"}, []bool{false, false, true}},
	} {
		h.hold(test.name, true, test.ids...)
		for i, p := range panes {
			require.Equal(t, test.woken[i], len(p.woken) > 0, "%s, viewer %d", test.name, i)
			if len(p.woken) > 0 {
				d, _ := p.next()
				require.NotNil(t, d)
			}
		}
	}
}
