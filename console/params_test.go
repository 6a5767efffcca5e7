package console

import (
	"encoding/json"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/recipes"
)

func TestListFiltersApplyOrAreRefused(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	s.addDeadLetters(1)
	s.waitForObject(recipes.KindQueue, "mails", hasState)
	for name, kind := range map[string]recipes.Kind{"deploy": "", "nightly": "Mutexes"} {
		must(must(s.client.Mutex(name, &recipes.MutexOptions{Kind: kind})).Lock(t.Context()))
		s.waitForObject(recipes.KindLock, name, isHeld)
	}
	for query, want := range map[string][]string{
		"kind=mutex,queue":            {"deploy", "mails"},
		"kind=mutex,+queue,":          {"deploy", "mails"},
		"kind=queue&kind=lock":        {"deploy", "mails", "nightly"},
		"kind=Mutexes":                {"nightly"}, // a custom kind
		"kind=jobs":                   nil,         // it may be a custom kind that is not in use
		"kind=&q=&prefix=":            {"deploy", "mails", "nightly"},
		"q=mails&q=mails&name=x":      {"mails"},
		"q=mails&backend=mem":         {"mails"},
		"q=mails&_=1&utm=5%&a=1;b=2&": {"mails"},
	} {
		var names []string
		for _, o := range *getJSON[Snapshot](t, s.url+"/api/objects?"+query, nil).Objects {
			names = append(names, o.Name)
		}
		require.Equal(t, want, names, query)
		_, page := get(t, s.url+"/locks?"+query)
		require.ElementsMatch(t, want, listedNames(page), query)
	}
	require.Len(t, *getJSON[Snapshot](t, s.url+"/api/locks?kind=mutex", nil).Locks, 1)
	for _, query := range []string{"", "?cluster=mem", "?backend=mem"} {
		eventually(t, "the dead letter should be reported", func() bool { return len(getJSON[Problems](t, s.url+"/api/problems"+query, nil).Problems) > 0 })
	}

	for address, want := range map[string]string{
		"/api/objects?kind=Queue":                          "use “queue”",
		"/api/objects?kind=mutex,queues":                   "use “queue”",
		"/api/objects?kind=%00":                            "Invalid kind",
		"/api/objects?kinds=queue":                         "Use “kind”",
		"/api/objects?prefix=mail":                         "Use “q”",
		"/api/objects?q=a&q=b":                             "several values",
		"/api/objects?q=100%":                              "%25",
		"/api/objects?pretty;kind=queue":                   "%3B",
		"/api/locks?kind=queue":                            "use /api/objects",
		"/api/problems?name=mails":                         "Use “prefix”",
		"/api/problems?severity=critical":                  "not supported",
		"/api/history?name=a&since=2027-01-01;limit=1":     "%3B",
		"/api/history?name=a&name=b":                       "several values",
		"/api/stats?prefix=a%":                             "%25",
		"/locks?q=%zz":                                     "%25",
		"/object?backend=mem&name=mails&kind=Queue":        "use “queue”",
		"/history?backend=mem&name=deploy&from=2026-12-01": "Use “since”",
	} {
		response, body := get(t, s.url+address)
		require.Equal(t, http.StatusBadRequest, response.code, address)
		require.Contains(t, body, want, address)
	}
	for _, address := range []string{"/api/objects?backend=other", "/api/problems?cluster=other"} {
		response, _ := get(t, s.url+address)
		require.Equal(t, http.StatusNotFound, response.code, address)
	}
}

func TestActionsRefuseFieldsThatTheyWouldIgnore(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	s.addDeadLetters(2)
	s.waitForObject(recipes.KindQueue, "mails", hasState)
	form := func(query string) url.Values {
		return must(url.ParseQuery("backend=mem&name=mails&reason=r&" + query))
	}
	for query, field := range map[string]string{
		"kind=queue&do=pause&until=18:00":           "until",
		"kind=queue&do=pause&for=&duration=1h":      "duration",
		"kind=queue&do=pause&For=1h":                "For",
		"kind=queue&do=pause&for=1h&for=2h":         "for",
		"kind=queue&do=pause&name=other":            "name",
		"kind=queue&do=pause&dry-run":               "dry-run",
		"kind=queue&do=requeue&id=m1":               "id",
		"kind=queue&do=requeue&items=m1":            "items",
		"kind=queue&do=requeue&item[]=m1":           "item[]",
		"kind=queue&do=requeue&eror=x":              "eror",
		"kind=queue&do=requeue&limit=1":             "limit",
		"kind=queue&do=delete&seen=2&preview=1":     "preview",
		"kind=queue&do=remove&item=m1":              "item",
		"kind=barrier&do=set&for=1h":                "for",
		"kind=limiter&do=limit&rate=1/s&brust=5":    "brust",
		"kind=register&do=value&version=0&data=abc": "value",
		"kind=mutex&do=ask&timeout=1h":              "timeout",
	} {
		response, body := s.postForm("/api/act", form(query))
		require.Equal(t, http.StatusBadRequest, response.code, query)
		var failure action.Error
		require.NoError(t, json.Unmarshal([]byte(body), &failure), body)
		require.Equal(t, field, failure.Field, query)
	}
	response, _ := s.postForm("/act", form("kind=queue&do=pause&until=18:00"))
	require.Equal(t, http.StatusBadRequest, response.code)
	response, _ = s.postForm("/api/act", form("kind=queue&do=resume"))
	require.Equal(t, http.StatusGone, response.code, "no refused request has paused the queue")
	response, body := s.postForm("/acknowledge", url.Values{"id": {"x"}, "reason": {"r"}, "until": {"18:00"}})
	require.Equal(t, http.StatusBadRequest, response.code)
	require.Contains(t, body, "Use “for”")

	for _, query := range []string{
		"kind=queue&do=pause&ticket=OPS-1&id=7&foo=1&until=&dry_run=false",
		"kind=queue&do=pause&for=1h&duration=1h&kind=queue",
		"kind=queue&do=resume&for=",
	} {
		response, body := s.postForm("/api/act", form(query))
		require.Equal(t, http.StatusOK, response.code, "%s: %s", query, body)
	}
	_, body = s.postForm("/api/act", form("kind=queue&do=requeue&ticket=OPS-1"))
	require.JSONEq(t, `{"done":"requeue","count":2}`, body, "no refused request has touched the dead letters")
}

func TestPeriodsThatAreRefused(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 20, 16, 0, 0, 0, time.UTC)
	for query, want := range map[string]string{
		"span=7":                    "Invalid span",
		"since=2h&until=1h&span=7d": "remove one of the three",
		"since=2026-12-21":          "from 2026-12-21T00:00:00Z until 2026-12-20T16:00:00Z",
	} {
		_, err := parsePeriod(must(url.ParseQuery(query)).Get, now)
		require.ErrorContains(t, err, want, query)
	}
}
