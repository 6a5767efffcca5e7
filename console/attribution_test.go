package console

import (
	"context"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// annPattern matches the identity of actions that the user ann performs in the console.
const annPattern = `console@\S+ \(ann\)`

// optionsForAnn returns options that let ann do everything, with an empty history database.
func optionsForAnn(t *testing.T) *Options {
	return &Options{
		Access:         &access.Policy{Rules: []access.Rule{{Users: []string{"ann"}, May: access.Verbs()}}},
		TrustedProxies: loopback,
		Record:         openHistory(t),
	}
}

// performAsAnn performs an action as ann. The fields are pairs of names and values.
func (s fixture) performAsAnn(do, backend string, kind recipes.Kind, name string, fields ...string) {
	s.t.Helper()
	form := setPairs(validForm(do, backend, recipes.Object{Kind: kind, Name: name}), fields)
	response, body := s.postForm("/api/act", form, "X-Forwarded-User", "ann")
	require.Equal(s.t, http.StatusOK, response.code, body)
}

// requireBrokenByAnn checks the outcome of the hold of "deploy", as the history page and lockctl history print it.
func (s fixture) requireBrokenByAnn(backend string) {
	s.t.Helper()
	var outcome string
	eventually(s.t, "the break should be recorded", func() bool {
		for h, err := range s.c.opts.Record.Holds(s.t.Context(), record.Query{Name: "deploy"}) {
			if err != nil {
				return false
			}
			outcome = human.HoldOutcome(h.HoldRecord)
		}
		return strings.Contains(outcome, "broken")
	})
	require.Regexp(s.t, "broken by "+annPattern+": why", outcome)
	_, page := fetch(s.t, http.MethodGet, s.url+"/history?name=deploy&backend="+backend, userHeader("ann", ""))
	require.Regexp(s.t, "broken by "+annPattern, page)
	require.Contains(s.t, textOf(page), "break console ann ")
	require.NotContains(s.t, textOf(page), "ann ann", "the label repeats the user")
}

func TestActionsNameTheUser(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newFixture(t, optionsForAnn(t))
	hold := must(must(s.client.Mutex("deploy", nil)).Lock(ctx))
	entry := s.waitForObject(recipes.KindLock, "deploy", isHeld).Entries[0]
	eventually(t, "the history should follow the backend", func() bool { return historyCaughtUp(s.c, "mem") })
	eventually(t, "the hold should be recorded", func() bool {
		for _, err := range s.c.opts.Record.Holds(ctx, record.Query{Name: "deploy"}) {
			return err == nil
		}
		return false
	})

	s.performAsAnn("ask", "mem", recipes.KindLock, "deploy")
	require.Regexp(t, annPattern, (<-hold.Asked()).By.String())
	s.performAsAnn("break", "mem", recipes.KindLock, "deploy", "entry", action.EntryValue(entry))
	<-hold.Context().Done()
	require.Regexp(t, "broken by "+annPattern+": why", context.Cause(hold.Context()).Error())
	s.requireBrokenByAnn("mem")

	s.performAsAnn("pause", "mem", recipes.KindQueue, "mail")
	s.performAsAnn("set", "mem", recipes.KindBarrier, "gate")
	for kind, name := range map[recipes.Kind]string{recipes.KindQueue: "mail", recipes.KindBarrier: "gate"} {
		o := s.waitForObject(kind, name, hasState)
		require.Regexp(t, "by "+annPattern, human.Summary(o, time.Now()))
	}
	for _, a := range must(s.client.Acts(ctx)) {
		require.Regexp(t, annPattern, a.By.String(), a.Do)
	}
}

// TestBreakOnLeasesNamesTheUser also checks that the console keeps the audit entry if Backend.Act does not.
func TestBreakOnLeasesNamesTheUser(t *testing.T) {
	t.Parallel()
	ctx, file := t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "locks.db")
	client := must(sqlite.DialLeases(ctx, file, nil))
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	must(must(client.Mutex("deploy", nil)).Lock(ctx))
	backend := Backend{Name: "db", Client: client, Act: func(ctx context.Context, by recipes.Owner) (*operate.Client, error) {
		client, err := sqlite.DialLeases(ctx, file, &sqldb.Options{Lease: recipes.LeaseOptions{Client: recipes.ClientOptions{Owner: by}}})
		return operate.New(client), err
	}}
	s := fixture{t: t, c: must(New([]Backend{backend}, optionsForAnn(t)))}
	s.url = serve(t, s.c)
	eventually(t, "the history should follow the backend", func() bool { return historyCaughtUp(s.c, "db") })

	s.performAsAnn("break", "db", recipes.KindLock, "deploy", "entry", action.EntryValue(must(client.Inspect(ctx, "deploy")).Entries[0]))
	s.requireBrokenByAnn("db")
}

// historyCaughtUp reports whether the history writer has caught up with a backend.
func historyCaughtUp(c *Console, backend string) bool {
	now := time.Now()
	return c.writers[backend].Coverage(now).Includes(now)
}
