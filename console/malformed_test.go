package console

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// nestedJSON returns JSON that is nested almost as deeply as encoding/json allows, with values+1 innermost elements.
func nestedJSON(values int) string {
	const levels = 9000
	return strings.Repeat("[", levels) + strings.Repeat("1,", values) + "1" + strings.Repeat("]", levels)
}

// malformedValues returns values that other programs might store in place of a recipe's data.
func malformedValues() []string {
	long := strings.Repeat("x", 20<<10)
	huge := `9223372036854775807`
	values := []string{
		"", "{", "7", "null", `""`, "[]", "{}", "\xff\x00\xfe", long, `{"kind":"mutex"`, nestedJSON(0),
		`{"id":7,"by":"me","at":"yesterday","value":null}`,
	}
	// Stored values.
	for _, value := range []string{
		"null", "7", "-1", huge, "1e999", `"\xff"`, nestedJSON(0), `"` + long + `"`, `[{"key":"\xff"},{"key":7}]`, `[{"key":"a"},{"key":"a"}]`,
		`{"total":` + huge + `,"left":-` + huge + `}`, `{"count":-5,"number":1,"members":["x","x"]}`,
		`{"schedule":"` + long + `","settled":"9999-12-31T23:59:59-01:00"}`,
		`{"schedule":"@every 1ns","last":{"tick":"0000-01-01T00:00:00+24:00","outcome":"\u001b[31m","error":"` + long + `"}}`,
		`{"rate":{"tokens":1,"per":1000000},"burst":-` + huge + `,"mode":"` + long + `","level":` + huge + `,"procs":{"\u0000":{"who":"\u202e","out":` + huge + `}}}`,
		`{"reason":"` + long + `","for":-1}`,
	} {
		values = append(values, `{"id":"x","by":{"program":"\u001b[31m","host":"`+long+`","pid":-7},"at":"9999-12-31T23:59:59-01:00","value":`+
			strings.ReplaceAll(value, `\xff`, "\xff")+`,"due":"9999-12-31T23:59:59+24:00","priority":-`+huge+`,"attempts":-1}`)
	}
	// Metadata of holders, waiters and members.
	for _, published := range []string{
		`"\xff"`, "7", nestedJSON(0), `"` + long + `"`, `{"priority":` + huge + `,"lead":{"term":"18446744073709551615","value":"` + long + `"}}`,
		`{"member":"` + long + `","shards":` + huge + `,"weight":-1,"has":[` + huge + `,-1]}`, `{"lead":{"term":"-1"}}`,
	} {
		for _, kind := range []string{"semaphore", "election", "\xff"} {
			values = append(values, `{"kind":"`+kind+`","since":"9999-12-31T23:59:59-01:00","program":"\xff","label":"`+long+`","permits":2000000000,"limit":2000000000,"published":`+
				strings.ReplaceAll(published, `\xff`, "\xff")+`}`)
		}
	}
	return values
}

// storeMalformed stores every malformed value in every space, and one valid register.
func storeMalformed(t *testing.T, server *memory.Server) {
	store := must(memory.NewStore(server, &memory.Options{TTL: time.Hour}))
	session := must(store.Connect(t.Context()))
	t.Cleanup(func() {
		require.NoError(t, session.Close(context.Background()))
		require.NoError(t, store.Close())
	})
	registers := []string{
		driver.SpaceRegister, driver.SpaceCounter, driver.SpaceLimit, driver.SpaceLatch, driver.SpaceBarrier, driver.SpaceResult, driver.SpaceJob,
		driver.SpaceRate, driver.SpaceItem, driver.SpaceClaim, driver.SpaceRound,
	}
	queues := []string{
		driver.SpaceLock, driver.SpaceGroup, driver.SpaceOnce, driver.SpaceClaim, driver.SpaceTurn, driver.SpaceInbox, driver.SpaceDoubleBarrier,
		driver.SpacePartition, driver.SpaceShard,
	}
	for i, value := range malformedValues() {
		at := func(space string) driver.Queue {
			q := driver.Queue{Space: space, Name: fmt.Sprint("garbage-", i)}
			if slices.Contains([]string{driver.SpaceItem, driver.SpaceClaim, driver.SpaceOnce, driver.SpaceShard}, space) {
				q.Name += driver.PartSeparator + "part"
			}
			return q
		}
		for _, space := range registers {
			must(store.Swap(t.Context(), driver.Entry{Queue: at(space)}, []byte(value)))
		}
		for _, space := range queues {
			_, _, err := session.Enter(t.Context(), at(space), []byte(value))
			require.NoError(t, err)
		}
	}
	for _, name := range []string{"\xff\x1b", strings.Repeat("long", 500), driver.PartSeparator, " ", "../..", `"><script>`} {
		_, _, err := session.Enter(t.Context(), driver.Queue{Space: driver.SpaceLock, Name: name}, []byte("x"))
		require.NoError(t, err)
	}
	must(store.Swap(t.Context(), driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: "config"}},
		[]byte(`{"id":"x","by":{"program":"app"},"at":"2026-03-01T12:00:00Z","value":{"limit":20}}`)))
}

// TestMalformedDataIsDisplayedSafely checks that pages, streams and the API handle arbitrary stored data.
func TestMalformedDataIsDisplayedSafely(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	server := memory.NewServer()
	storeMalformed(t, server)
	client := openMemory(t, server, recipes.Owner{})
	c := must(New([]Backend{{Name: "memory", Client: client}}, &Options{ShowValues: true}))
	baseURL := serve(t, c)
	awaitLive(t, c)

	const broken = "malformed data"
	_, page := get(t, baseURL+"/locks?show=all")
	require.True(t, utf8.ValidString(page))
	require.NotContains(t, page, broken)
	require.Contains(t, rowCells(t, page, "config")["holder"], "20")
	conn := dialStream(t, baseURL, "view=list", nil)
	list := &streamClient{t: t, conn: conn, rows: map[string]string{}, parts: map[string]string{}}
	require.Equal(t, "hello", list.read().Type)
	rows := 0
	for more := true; more; {
		m := list.next()
		rows, more = rows+len(m.Rows), m.More
	}
	require.NoError(t, conn.Close())

	response, body := get(t, baseURL+"/api/objects")
	require.Equal(t, http.StatusOK, response.code)
	require.True(t, utf8.ValidString(body))
	var all Snapshot
	require.NoError(t, json.Unmarshal([]byte(body), &all))
	require.Greater(t, len(*all.Objects), len(malformedValues())*8)
	require.Equal(t, rows, len(*all.Objects))
	kinds := map[string]bool{}
	for _, o := range *all.Objects {
		require.NotContains(t, o.Summary, "malformed data")
		kinds[o.Kind] = true
		query := url.Values{"backend": {o.Backend}, "kind": {o.Kind}, "name": {o.Name}}.Encode()
		recorder := httptest.NewRecorder()
		c.ServeHTTP(recorder, httptest.NewRequest(http.MethodGet, "http://localhost/object?"+query, nil))
		if len(o.Name) > live.MaxName {
			require.Equal(t, http.StatusNotFound, recorder.Code)
			continue
		}
		require.Equal(t, http.StatusOK, recorder.Code, query)
		require.True(t, utf8.Valid(recorder.Body.Bytes()), query)
		require.NotContains(t, recorder.Body.String(), broken, query)
		require.NotContains(t, recorder.Body.String(), "cannot be displayed", query)
		require.NotContains(t, recorder.Body.String(), "NaN", query)
		require.NotContains(t, recorder.Body.String(), "Inf", query)
		require.Less(t, recorder.Body.Len(), 150<<10, query)
		for _, p := range c.pages.Since(ui.View{Backend: o.Backend, Object: recipes.Object{Kind: recipes.Kind(o.Kind), Name: o.Name}}, 0).Parts {
			var sent partMessage // what the page's stream would send
			require.NoError(t, json.Unmarshal(p.JSON(), &sent), query)
			if p.ID == "object" {
				require.Contains(t, recorder.Body.String(), sent.HTML, query)
			}
		}
	}
	require.GreaterOrEqual(t, len(kinds), 10)
	f := subscribe(t, baseURL, "view=object&backend=memory&kind=register&name=config")
	f.next()
	require.Contains(t, f.parts["object"], "limit")
}

// A staticWatcher reports a fixed list of objects, which need not be valid.
type staticWatcher []recipes.Object

func (staticWatcher) Engine() string { return "strange" }

func (s staticWatcher) Watch(ctx context.Context, _ recipes.Filter) iter.Seq2[recipes.Change, error] {
	return func(yield func(recipes.Change, error) bool) {
		for _, o := range s {
			if !yield(recipes.Change{Kind: recipes.ObjectChanged, Object: o}, nil) {
				return
			}
		}
		yield(recipes.Change{Kind: recipes.WatchSynced}, nil)
		<-ctx.Done()
	}
}

// TestPanicIsConfined checks that a panic while rendering one object does not affect the others.
func TestPanicIsConfined(t *testing.T) {
	t.Parallel()
	stored := recipes.RegisterState{Value: json.RawMessage("42")}
	c, err := New([]Backend{{Name: "strange", Client: staticWatcher{
		{Kind: recipes.KindRegister, Name: "bad", State: stored, Holding: 7}, {Kind: recipes.KindRegister, Name: "good", State: stored},
		{Kind: recipes.KindMutex, Name: "worse", Entries: []recipes.Entry{{ID: "a"}}, Holding: 1},
	}}}, &Options{ShowValues: true})
	require.NoError(t, err)
	url := serve(t, c)
	awaitLive(t, c)
	for _, sort := range []string{"", "queue", "holder", "held"} {
		_, page := get(t, url+"/locks?sort="+sort)
		require.Contains(t, rowCells(t, page, "bad")["holder"], "malformed data")
		require.Equal(t, "42", rowCells(t, page, "good")["holder"])
	}
	_, page := get(t, url+"/object?backend=strange&kind=mutex&name=worse")
	require.Contains(t, page, "This object cannot be displayed")
	all := getJSON[Snapshot](t, url+"/api/objects?pretty", nil)
	require.Len(t, *all.Objects, 3)
	require.Contains(t, (*all.Objects)[0].Summary, "malformed data")
	require.JSONEq(t, "42", string((*all.Objects)[1].Value))
}
