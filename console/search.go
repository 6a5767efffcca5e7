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
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	maxPastNames  = 20
	searchTimeout = 5 * time.Second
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
	slices.SortStableFunc(past.Found, func(a, b ui.PastName) int { return b.Last.Since.Compare(a.Last.Since) })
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
			if seen[key] = true; len(past.Found) == maxPastNames {
				past.More = true
				return past, nil
			}
			last := c.objectQuery(v)
			last.Limit = 1
			for h, err := range c.historyFor(user).Holds(ctx, last) {
				if err != nil {
					return past, err
				}
				past.Found = append(past.Found, ui.PastName{Backend: backend, Last: h.HoldRecord})
			}
		}
	}
	return past, nil
}
