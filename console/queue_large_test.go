package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// TestLargeQueue checks that counts and actions cover the items that the console has not read.
func TestLargeQueue(t *testing.T) {
	t.Parallel()
	db, n := txmem.New(), 0
	add := func(count int, failure string) {
		if failure != "" {
			failure = fmt.Sprintf(`,"dead":"failed","failures":[{"at":"2020-01-01T00:00:00Z","error":%q}]`, failure)
		}
		for range count {
			n++
			must(db.Swap(t.Context(), txstore.Write{
				Register: txstore.ItemRegister("mails", fmt.Sprintf("%04d", n)),
				Value:    []byte(`{"write":"W","at":"2020-01-01T00:00:00Z"` + failure + `,"value":1}`),
			}))
		}
	}
	add(300, "")
	add(1, "refused")
	add(1000, "timeout")
	add(2, "refused")
	add(2, "bounced")
	s := fixture{t: t, client: must(txstore.NewClient(db.Backend(), nil))}
	t.Cleanup(func() { require.NoError(t, s.client.Close()) })
	act := func(context.Context, recipes.Owner) (*operate.Client, error) {
		return operate.New(must(txstore.NewClient(db.Backend(), nil))), nil
	}
	s.c = must(New([]Backend{{Name: "mem", Client: s.client, Act: act}}, &Options{AllowChanges: true}))
	s.c.alerts.Interval = time.Millisecond
	s.url = serve(t, s.c)
	awaitLive(t, s.c)

	_, page := get(t, s.url+"/object?backend=mem&kind=queue&name=mails")
	for _, want := range []string{"300 items are ready", "50 of 1305 items", "among the first 1000"} {
		require.Contains(t, page, want)
	}
	_, page = get(t, s.url+mailsPage+"&error=refused")
	require.Equal(t, []string{"0301", "1302", "1303"}, listedItems(page))
	_, page = get(t, s.url+"/api/objects")
	require.Contains(t, page, `"tally":{"dead":1005,"ready":300}`)
	require.Contains(t, page, "bounced")
	require.NotContains(t, page, `"omitted"`)
	require.Contains(t, page, `"id":"1305"`)
	require.EqualValues(t, 1005, scrapeMetrics(t, s.url)[`queue_items{backend="mem",group="/",kind="queue",state="dead"}`])
	eventually(t, "the problem should count all dead letters", func() bool {
		open := getJSON[Problems](t, s.url+"/api/problems", nil).Problems
		return strings.Contains(fmt.Sprintf("%#v", open), "1005 dead letters")
	})

	anonymous := must(New([]Backend{{Name: "mem", Client: s.client}}, nil))
	url := serve(t, anonymous)
	awaitLive(t, anonymous)
	_, page = get(t, url+"/api/objects")
	require.Contains(t, page, `"id":"1305"`)
	require.NotContains(t, page, "bounced", "a worker's error is private")

	form := s.loadForm("delete", recipes.KindQueue, "mails", "error", "refused")
	_, page = s.postForm("/act?preview=1", form)
	require.Contains(t, page, "All dead letters (1005)")
	require.Contains(t, page, "refused (at least 1)")
	add(1, "bounced")
	response, page := s.postForm("/act", form)
	require.Equal(t, http.StatusConflict, response.code, page)
	require.Equal(t, "Requeued 3 items.", s.submit(s.loadForm("requeue", recipes.KindQueue, "mails", "error", "bounced")))
	require.Equal(t, "Deleted 3 items.", s.submit(form))
}
