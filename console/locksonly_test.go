package console

import (
	"context"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// startOnSQLite runs a console on SQLite with the lock "deploy" held. adjust can modify the Backend, in which LocksOnly
// is not set.
func startOnSQLite(t *testing.T, adjust func(*Backend)) (fixture, recipes.Entry) {
	file := "sqlite:" + filepath.Join(t.TempDir(), "locks.db")
	client := must(sqlite.DialLeases(t.Context(), file, nil))
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	must(must(client.Mutex("deploy", nil)).Lock(t.Context()))
	backend := Backend{Name: "db", Client: client, Act: func(ctx context.Context, _ recipes.Owner) (*operate.Client, error) {
		client, err := sqlite.DialLeases(ctx, file, nil)
		return operate.New(client), err
	}}
	adjust(&backend)
	opts := singleRule(problems.Held)
	opts.Record = &fakeHistory{}
	s := fixture{t: t, c: must(New([]Backend{backend}, &opts))}
	s.url = serve(t, s.c)
	eventually(t, "the lock should be a problem", func() bool { return len(s.c.alerts.Assess().Problems) == 1 })
	return s, must(client.Inspect(t.Context(), "deploy")).Entries[0]
}

// validForm returns a form that is valid for every action.
func validForm(do, backend string, o recipes.Object) url.Values {
	return url.Values{
		"do": {do}, "backend": {backend}, "kind": {string(o.Kind)}, "name": {o.Name}, "reason": {"why"}, "typed": {o.Name},
		"permits": {"2"}, "rate": {"1/s"}, "version": {"0"}, "value": {"1"}, "entry": {"stale 1"},
	}
}

// TestLeaseStoreSupportsOnlyBreak tries every page and every action on a lease store whose Backend does not set
// LocksOnly.
func TestLeaseStoreSupportsOnlyBreak(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]struct {
		adjust func(*Backend)
		code   int
	}{
		"lease client":   {func(*Backend) {}, http.StatusNotFound},
		"wrapped client": {func(b *Backend) { b.Client = struct{ Watcher }{b.Client} }, http.StatusBadRequest},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, holder := startOnSQLite(t, want.adjust)
			for _, a := range action.All() {
				if a.Name != "break" {
					form := validForm(a.Name, "db", recipes.Object{Kind: a.Kinds[0], Name: "deploy"})
					if a.Kinds[0] == recipes.KindSemaphore || a.Kinds[0] == recipes.KindJob { // they share a namespace with locks
						form.Set("name", "pool")
					}
					for _, path := range []string{"/act", "/api/act"} {
						response, page := s.postForm(path, form)
						require.Equal(t, want.code, response.code, "%s: %s", a.Name, page)
					}
				}
			}
			for _, route := range s.c.router.Routes() {
				for _, kind := range recipes.Kinds() {
					for _, a := range action.All() {
						if route.Method == http.MethodGet && (route.Path == ui.ActionPath || a.Name == "break") {
							response, page := get(t, s.url+route.Path+"?id=1&"+validForm(a.Name, "db", recipes.Object{Kind: kind, Name: "deploy"}).Encode())
							require.Less(t, response.code, http.StatusInternalServerError, "%s: %s", route.Path, page)
						}
					}
				}
			}
			_, page := get(t, s.url+"/object?backend=db&name=deploy")
			require.Equal(t, want.code != http.StatusNotFound, strings.Contains(page, "do=ask"))

			response, page := s.postForm("/acknowledge", url.Values{"id": {s.c.alerts.Assess().Problems[0].ID}, "reason": {"known"}})
			require.Equal(t, http.StatusSeeOther, response.code, page)
			require.NotNil(t, s.c.alerts.Assess().Problems[0].Acknowledged)
			form := validForm("break", "db", recipes.Object{Kind: recipes.KindLock, Name: "deploy"})
			form.Set("entry", holder.ID+" "+statejson.Token(holder.Token))
			response, page = s.postForm("/api/act", form)
			require.Equal(t, http.StatusOK, response.code, page)
		})
	}
}

// TestLeaseStorePages checks that no page claims to know the waiters of a lease store, or promises to notify the
// holder.
func TestLeaseStorePages(t *testing.T) {
	t.Parallel()
	s, _ := startOnSQLite(t, func(*Backend) {})
	_, page := get(t, s.url)
	require.Contains(t, textOf(page), "Locks held 1 Lock waiters unknown")
	_, page = get(t, s.url+"/locks")
	require.Equal(t, "waiters unknown", rowCells(t, page, "deploy")["queue"])
	_, page = get(t, s.url+"/object?backend=db&name=deploy")
	require.Contains(t, summaryOf(page), "The number of waiters is unknown because this backend has no wait queue.")
	require.NotContains(t, page, "no waiters")
	_, page = get(t, s.url+"/api/objects")
	require.Contains(t, page, `"waiters_unknown":true`)
	_, page = get(t, s.url+"/history?backend=db&name=deploy")
	require.Contains(t, page, "This backend has no wait queue")
	_, page = get(t, s.url+"/act?do=break&backend=db&name=deploy")
	require.Contains(t, page, "The holder finds out at its next renewal")
	require.Contains(t, page, "The holder does not see the reason")
	require.NotContains(t, page, "is notified")

	viewers := access.Policy{Rules: []access.Rule{{Users: []string{"ann"}, May: []access.Verb{access.See}}}}
	require.True(t, s.c.scopes.pagesFor(viewers.Rights(access.Person{Name: "ann"})).Model.Backends()[0].Leases, "restricted roles have their own view")
}

// TestIncompleteConfiguration checks that incomplete values from an embedding program cause an error, not a panic.
func TestIncompleteConfiguration(t *testing.T) {
	t.Parallel()
	_, err := New([]Backend{{Name: "a", Client: (*recipes.Client)(nil)}}, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = New([]Backend{{Name: "a", Client: newWatchClient(t, newFakeStore("etcd"))}}, &Options{Record: (*record.Record)(nil)})
	require.ErrorIs(t, err, recipes.ErrInvalid)

	for _, incomplete := range []*operate.Client{nil, {}, operate.New((*recipes.Client)(nil))} {
		s, _ := startOnSQLite(t, func(b *Backend) {
			b.Client = struct{ Watcher }{b.Client}
			b.Act = func(context.Context, recipes.Owner) (*operate.Client, error) { return incomplete, nil }
		})
		for _, do := range []string{"ask", "break"} {
			_, page := s.postForm("/api/act", validForm(do, "db", recipes.Object{Kind: recipes.KindLock, Name: "deploy"}))
			require.Contains(t, page, "returned no client")
		}
		_, page := s.postForm("/acknowledge", url.Values{"id": {s.c.alerts.Assess().Problems[0].ID}, "reason": {"known"}})
		require.Contains(t, page, "returned no client")
	}
}
