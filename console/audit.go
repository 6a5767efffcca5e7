package console

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/history/recordlist"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const auditPageSize = 100

var auditParams = paramSpec{single: []string{"user", "action", "name", "kind", "backend", "cluster", "since", "until"}}.
	mistaking("user", "operator", "by").mistaking("action", "act", "do").mistaking("name", "prefix", "q", "search").
	mistaking("kind", "type").mistaking("since", "from", "start", "span", "period").mistaking("until", "to", "end").
	mistaking("", "reason", "host")

func (c *Console) auditRoutes() []route {
	paged := auditParams
	paged.single = append(slices.Clone(paged.single), "cursor")
	return []route{
		{string(ui.SectionAudit), paged, c.auditPage},
		{ui.AuditExportPath, auditParams.mistaking("", "cursor", "limit"), c.exportAudit},
	}
}

// auditPage shows one page of the operator actions on all objects.
func (c *Console) auditPage(ec echo.Context) error {
	from, err := parseCursor(ec)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), historyTimeout)
	defer cancel()
	filter, source, err := c.selectAudit(ctx, ec)
	if err != nil {
		return err
	}
	page := ui.AuditPage{Filter: filter, Recorded: c.opts.Record != nil, Gaps: source.gaps, Continued: from.Read > 0}
	page.Entries, page.Next, err = history.ReadActs(ctx, source, auditQuery(filter), from, auditPageSize, func(a record.Act) record.Act { return a })
	if err != nil {
		return historyError(err)
	}
	page.Missing, err = recordlist.Gaps(ctx, source.Acts, auditQuery(filter))
	if err != nil {
		return historyError(err)
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).Audit(page))
}

// selectAudit returns a request's filter, and the audit log of the backends that it selects.
func (c *Console) selectAudit(ctx context.Context, ec echo.Context) (ui.AuditFilter, auditSource, error) {
	f, err := parseAuditFilter(ec, c.opts.Now())
	if err != nil {
		return f, auditSource{}, err
	}
	source := c.openAudit(ctx, principalOf(ec), f.Backend)
	selects := func(q record.Query) bool {
		for _, err := range source.Acts(ctx, q) {
			return err == nil // the caller's own query reports the error
		}
		return false
	}
	// Applications can define actions, so an unknown one is refused only if it selects nothing.
	if f.Action != "" && !slices.Contains(ui.AuditActions, f.Action) && !selects(record.Query{Actions: []recipes.Action{f.Action}}) {
		return f, source, badParameter("action", string(f.Action), "expected an action in lower case, such as “break” or “pause”")
	}
	return f, source, checkKind(f.Kind, func(kind recipes.Kind) bool { return selects(record.Query{Kinds: []recipes.Kind{kind}}) })
}

func parseAuditFilter(ec echo.Context, now time.Time) (f ui.AuditFilter, err error) {
	get := func(name string) string { return strings.TrimSpace(ec.QueryParam(name)) }
	f = ui.AuditFilter{
		User: get("user"), Action: recipes.Action(get("action")), Name: get("name"), Kind: recipes.Kind(get("kind")),
		SinceText: get("since"), UntilText: get("until"),
	}
	for _, name := range []string{"action", "kind"} {
		if text := get(name); len(text) > live.MaxKind || strings.ContainsAny(text, ", ") {
			return f, badParameter(name, text, "expected a single "+name)
		}
	}
	f.Backend, err = parseBackendFilter(ec)
	if err != nil {
		return f, err
	}
	if err := parseTimes(get, now, map[string]*time.Time{"since": &f.Since, "until": &f.Until}); err != nil {
		return f, err
	}
	if !f.Until.IsZero() && !f.Since.Before(f.Until) {
		return f, emptyPeriod(f.UntilText, f.Since, f.Until)
	}
	return f, nil
}

// auditQuery converts a filter to a query, except for its backend.
func auditQuery(f ui.AuditFilter) record.Query {
	q := record.Query{User: f.User, Since: f.Since}
	if !f.Until.IsZero() {
		q.Until = f.Until.Add(-time.Nanosecond) // so that midnight belongs to only one day
	}
	if prefix, ok := (recipes.Freeze{Target: f.Name}).Prefix(); ok {
		q.Prefix = prefix
	} else {
		q.Name = f.Name
	}
	if f.Action != "" {
		q.Actions = []recipes.Action{f.Action}
	}
	if f.Kind != "" {
		q.Kinds = []recipes.Kind{f.Kind}
	}
	return q
}
