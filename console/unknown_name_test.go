package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnknownNameGetsSuggestions(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, url := startConsole(t, nil, s)
	s.load(t, putEntry("deploy/production", "1", 1, appOn("ci-1")), putEntry("jobs/daily", "2", 2, appOn("ci-1")))
	awaitLive(t, c)
	const object = "/object?backend=etcd&name="
	eventually(t, "the console should see the lock", func() bool {
		_, page := get(t, url+object+"jobs/daily")
		return strings.Contains(page, "ci-1")
	})
	response, page := get(t, url+object+"deploy/prodution")
	require.Equal(t, http.StatusOK, response.code)
	require.Regexp(t, "deploy/prodution lock Freeze… This console has not seen any lock with this name. The console has been watching the backend for since .* UTC . The object .* Did you mean one of these\\? deploy/production mutex on etcd", textOf(page))
	require.NotContains(t, textOf(page), "free")
	require.NotContains(t, page, "jobs/daily")
	_, page = get(t, url+object+"other")
	require.NotContains(t, page, "Did you mean")

	// A lock that the console has seen is shown as free, and is still suggested.
	s.emit(t, deleteEntry("deploy/production", "1"))
	eventually(t, "the lock should be free", func() bool {
		_, page := get(t, url+object+"deploy/production")
		return !strings.Contains(page, "This console has not seen any") && strings.Contains(textOf(page), "State free")
	})
	_, page = get(t, url+object+"Deploy/Prod")
	require.Contains(t, textOf(page), "deploy/production mutex on etcd")
}

// TestUnknownNameShowsLastRecordedHolder checks that the history supplies names from before the console started.
func TestUnknownNameShowsLastRecordedHolder(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c := must(New([]Backend{{Name: "etcd a", Client: newWatchClient(t, s), Recorded: "etcd://a:2379"}}, &Options{Record: historyWithHolds(21)}))
	url := serve(t, c)
	s.load(t)
	awaitLive(t, c)
	_, page := get(t, url+"/object?backend=etcd+a&name=jobs/1")
	require.Regexp(t, `The last recorded holder was .*, which acquired it on 1 Dec 03:0\d:\d\d UTC`, textOf(page))
}
