package console

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	maxPastNames  = 20
	searchTimeout = 5 * time.Second
	// lastHoldsTimeout keeps a search fast, because finding a name's latest hold can sort all of its holds.
	lastHoldsTimeout = 700 * time.Millisecond
)

// A nameSearcher is a history database that can search the names of objects. [*record.Record] implements it.
type nameSearcher interface {
	SearchNames(ctx context.Context, q record.Query, words ...string) iter.Seq2[record.Name, error]
}

// searchPage shows the hosts and the past names that match the list's filter.
func (c *Console) searchPage(ec echo.Context) error {
	q, err := parseListQuery(ec)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), searchTimeout)
	defer cancel()
	past, err := c.findPastNames(ctx, principalOf(ec), q)
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		past.Problem = "The search of the history timed out, so names may be missing. Select a backend or a kind to narrow it."
	case err != nil:
		past.Problem = "Cannot search the history: " + human.Escape(err.Error(), 300)
	}
	c.addLastHolds(ctx, principalOf(ec), past.Found)
	return writePage(ec, http.StatusOK, c.renderer(ec).Search(q, past))
}

// findPastNames returns the matching objects that the user may see, and that exist only in the history.
func (c *Console) findPastNames(ctx context.Context, user principal, q ui.ListQuery) (past ui.PastNames, _ error) {
	search := live.ParseSearch(q.Text)
	db, ok := c.opts.Record.(nameSearcher)
	switch {
	case len(search.Words) == 0 || len(search.Terms) > 0: // terms describe current owners
		return past, nil
	case c.opts.Record != nil && !ok:
		past.Problem = "Only current objects were searched, because this console's history database does not support searching."
		return past, nil
	case !ok:
		past.Problem = "Only current objects were searched, because this console does not record history. To enable history, start it with --record."
		return past, nil
	}
	var kinds []recipes.Kind
	for kind := range strings.FieldsFuncSeq(string(q.Kind), func(r rune) bool { return r == ',' }) {
		kinds = append(kinds, recipes.Kind(kind))
	}
	seen := map[string]bool{}
	// The database can know a backend under several names, so only a query for that backend attributes its rows reliably.
	for _, backend := range user.pages.Model.BackendNames() {
		if q.Backend != "" && backend != q.Backend {
			continue
		}
		for n, err := range db.SearchNames(ctx, record.Query{Backend: c.names.recorded(backend), Kinds: kinds}, search.Words...) {
			if err != nil {
				return past, err
			}
			v := ui.View{Backend: backend, Object: recipes.Object{Kind: n.Kind, Name: n.Name}}
			key := live.Key(backend, v.Object)
			if seen[key] || len(n.Name) > live.MaxName || !user.may(access.See, backend, n.Name) || !user.pages.Model.Object(backend, v.Object).Object.Gone() {
				continue
			}
			seen[key] = true
			if len(past.Found) == maxPastNames {
				past.More = true
				return past, nil
			}
			past.Found = append(past.Found, ui.PastName{Backend: backend, Last: recipes.HoldRecord{Kind: n.Kind, Name: n.Name}})
		}
	}
	return past, nil
}

// addLastHolds reads the latest hold of each name for at most lastHoldsTimeout, and sorts the names by it. A name whose
// hold it does not read is still a valid result.
func (c *Console) addLastHolds(ctx context.Context, user principal, names []ui.PastName) {
	ctx, cancel := context.WithTimeout(ctx, lastHoldsTimeout)
	defer cancel()
	for i, n := range names {
		q := c.objectQuery(ui.View{Backend: n.Backend, Object: recipes.Object{Kind: n.Last.Kind, Name: n.Last.Name}})
		q.Limit = 1
		for h, err := range c.historyFor(user).Holds(ctx, q) {
			if err == nil {
				names[i].Last = h.HoldRecord
			}
		}
	}
	slices.SortStableFunc(names, func(a, b ui.PastName) int { return b.Last.Since.Compare(a.Last.Since) })
}
