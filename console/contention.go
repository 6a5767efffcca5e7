package console

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/a-h/templ"
	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/record"
)

// A contentionSource is a Recorder that reports contention, as a *record.Record does.
type contentionSource interface {
	Contention(ctx context.Context, q record.ContentionQuery) (record.Contention, error)
}

func (c *Console) contentionRoutes() []route {
	params := paramSpec{single: []string{"period", "name", "prefix", "backend", "cluster"}}.
		mistaking("period", "span", "range", "since", "last").mistaking("prefix", "q", "search", "filter").mistaking("", "kind", "until", "at", "user")
	return []route{{string(ui.SectionContention), params, c.contentionPage}}
}

// contentionPage shows how long clients waited for locks, compared with the previous period.
func (c *Console) contentionPage(ec echo.Context) error {
	filter, err := parseContentionFilter(ec)
	if err != nil {
		return err
	}
	user, r := principalOf(ec), c.renderer(ec)
	report := ui.ContentionReport{Filter: filter, Unavailable: c.contentionUnavailable()}
	if report.Unavailable == "" {
		ctx, cancel := context.WithTimeout(ec.Request().Context(), historyTimeout)
		defer cancel()
		report, err = c.readContention(ctx, user, filter, true)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = errors.New("the query timed out; select a shorter period or a prefix")
	}
	if err != nil {
		return historyError(err)
	}
	return writePage(ec, http.StatusOK, r.Contention(report))
}

func parseContentionFilter(ec echo.Context) (f ui.ContentionFilter, err error) {
	f = ui.ContentionFilter{Period: ui.DayPeriod, Name: ec.QueryParam("name"), Prefix: strings.TrimSuffix(strings.TrimSpace(ec.QueryParam("prefix")), "*")}
	if text := ec.QueryParam("period"); text != "" {
		length, err := parse.PositiveDuration(text)
		i := slices.IndexFunc(ui.ContentionPeriods, func(p ui.ContentionPeriod) bool { return p.Length() == length })
		if err != nil || i < 0 {
			return f, badParameter("period", text, "expected 1h, 24h, 7d or 30d")
		}
		f.Period = ui.ContentionPeriods[i]
	}
	if f.Name != "" && f.Prefix != "" {
		return f, badParameter("prefix", f.Prefix, "“name” already selects one lock; remove one of the two")
	}
	f.Backend, err = parseBackendFilter(ec)
	return f, err
}

// contentionUnavailable returns why the console cannot report contention, or "" if it can.
func (c *Console) contentionUnavailable() string {
	switch c.opts.Record.(type) {
	case nil:
		return "This console does not record history. To see waits and holds over time, start it with --record."
	case contentionSource:
		return ""
	}
	return "This console's history database does not report contention. Its Recorder needs the method Contention."
}

// readContention queries the locks that a user may see. The history must be available. With full, it also ranks the
// locks and reads the previous period.
func (c *Console) readContention(ctx context.Context, user principal, f ui.ContentionFilter, full bool) (report ui.ContentionReport, err error) {
	now := c.opts.Now()
	report = ui.ContentionReport{Filter: f, Until: now, Since: now.Truncate(time.Minute).Add(time.Minute - f.Period.Length())}
	q := record.ContentionQuery{Since: report.Since, Step: f.Period.Step, Steps: f.Period.Steps, Now: now, Name: f.Name, Prefix: f.Prefix}
	if full {
		q.Compare, q.Top = true, ui.MaxContendedLocks
	}
	shown := map[string]string{} // the console's name for each name in the database
	for _, b := range user.pages.Model.Backends() {
		if f.Backend != "" && b.Name != f.Backend {
			continue
		}
		recorded := c.names.recorded(b.Name)
		shown[recorded], q.Backends = b.Name, append(q.Backends, recorded)
		report.Coverage = append(report.Coverage, c.writers[b.Name].Coverage(now))
		if b.Leases {
			report.LeaseStores = append(report.LeaseStores, b.Name)
		}
		if b.State != live.StateLive || !c.writers[b.Name].Healthy() {
			report.NotRecording = append(report.NotRecording, b.Name)
		}
	}
	if len(q.Backends) == 0 { // which would select all backends
		return report, errors.New("the backend does not exist")
	}
	if !user.mayAll(access.See, f.Backend, "") {
		q.Match = func(backend, name string) bool { return user.may(access.See, shown[backend], name) }
	}
	report.Contention, err = c.opts.Record.(contentionSource).Contention(ctx, q)
	for i := range report.Locks {
		report.Locks[i].Backend = shown[report.Locks[i].Backend]
	}
	return report, err
}

// overviewTrends returns the overview's heading and small charts for the last 24 hours on a backend ("" for all). If the
// history is unavailable or slow, a note replaces the charts, so that the rest of the overview is not held up.
func (c *Console) overviewTrends(ec echo.Context, backend string) templ.Component {
	user, filter := principalOf(ec), ui.ContentionFilter{Period: ui.DayPeriod, Backend: backend}
	unavailable := c.contentionUnavailable()
	if unavailable == "" {
		query := func(ctx context.Context) (ui.ContentionReport, error) {
			return c.readContention(ctx, user, filter, false)
		}
		report, err := c.trends.get(c.model.Context(), trendKey{user.rights.Scope(), backend}, query)
		switch {
		case err == nil:
			return c.renderer(ec).Trends(report)
		case errors.Is(err, context.DeadlineExceeded):
			unavailable = "The history database has not responded yet. Reload the page to see the charts."
		default:
			unavailable = "Cannot read the history database. The contention page shows the error."
		}
	}
	return c.renderer(ec).Trends(ui.ContentionReport{Filter: filter, Unavailable: unavailable})
}
