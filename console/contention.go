package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/a-h/templ"
	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/internal/history"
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
	params := paramSpec{single: []string{"period", "since", "until", "tz", "name", "prefix", "backend", "cluster"}}.
		mistaking("period", "span", "range", "last").mistaking("since", "from", "start").mistaking("until", "to", "end").
		mistaking("prefix", "q", "search", "filter").mistaking("", "kind", "host", "at", "user")
	return []route{{string(ui.SectionContention), params, c.inUTC(c.contentionPage)}}
}

// contentionPage shows how long clients waited for locks, compared with the previous period.
func (c *Console) contentionPage(ec echo.Context) error {
	filter, err := parseContentionFilter(ec, c.opts.Now())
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

func parseContentionFilter(ec echo.Context, now time.Time) (f ui.ContentionFilter, err error) {
	f = ui.ContentionFilter{Name: ec.QueryParam("name"), Prefix: strings.TrimSuffix(strings.TrimSpace(ec.QueryParam("prefix")), "*")}
	f.Period, err = parseContentionPeriod(ec.QueryParam, now)
	if err != nil {
		return f, err
	}
	if f.Name != "" && f.Prefix != "" {
		return f, badParameter("prefix", f.Prefix, "“name” already selects one lock; remove one of the two")
	}
	f.Backend, err = parseBackendFilter(ec)
	return f, err
}

// parseContentionPeriod reads a preset or a custom range. The range ends now at the latest, because the comparison with
// the previous period would otherwise be wrong.
func parseContentionPeriod(get func(string) string, now time.Time) (ui.ContentionPeriod, error) {
	text, custom := get("period"), get("since")+get("until") != ""
	switch {
	case custom && text != "":
		return ui.DayPeriod, badParameter("period", text, "it conflicts with “since” and “until”; remove it")
	case custom:
		p, err := parseBoundedPeriod(get, now)
		if p = p.UpTo(now); err == nil && p.Length() < history.MinPeriod {
			err = badParameter("since", cmp.Or(get("since"), p.From.Format(time.RFC3339)), "it must be in the past")
		}
		if err != nil {
			return ui.DayPeriod, err
		}
		return ui.CustomPeriod(p), nil
	case text == "":
		return ui.DayPeriod, nil
	}
	length, err := parse.PositiveDuration(text)
	i := slices.IndexFunc(ui.ContentionPeriods, func(p ui.ContentionPeriod) bool { return p.Length() == length })
	if err != nil || i < 0 {
		return ui.DayPeriod, badParameter("period", text, "expected 1h, 24h, 7d or 30d; for another range, use “since” and “until”")
	}
	return ui.ContentionPeriods[i], nil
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
	now, source := c.opts.Now(), c.opts.Record.(contentionSource)
	period := f.Period.Range(now)
	report = ui.ContentionReport{Filter: f, Until: now, Since: period.From}
	scope, err := c.newHistoryScope(user, f.Backend)
	if err != nil {
		return report, err
	}
	for _, b := range scope.backends {
		coverage, err := c.writers[b.Name].ReadCoverage(ctx, history.Period{Until: period.Until}, now) // see Coverage.Interrupted
		if err != nil {
			return report, err
		}
		report.Backends = append(report.Backends, ui.BackendPast{Backend: b, Coverage: coverage})
		if b.IsLeaseStore() {
			report.LeaseStores = append(report.LeaseStores, b.Name)
		}
		if b.State != live.StateLive || !c.writers[b.Name].Healthy() {
			report.NotRecording = append(report.NotRecording, b.Name)
		}
	}
	q := record.ContentionQuery{
		Since: report.Since, Step: f.Period.Step, Steps: f.Period.Steps, Now: now,
		Name: f.Name, Prefix: f.Prefix, Backends: scope.recorded, Match: scope.match,
	}
	if full {
		q.Compare, q.Top = true, ui.MaxContendedLocks
	}
	report.Contention, err = source.Contention(ctx, q)
	if err != nil {
		return report, err
	}
	for i := range report.Locks {
		report.Locks[i].Backend = scope.shown[report.Locks[i].Backend]
	}
	report.Trend = (ui.Trend{Start: q.Since, Step: q.Step, Steps: report.Steps})
	if !f.Period.IsCustom() {
		report.Trend, err = fitTrend(ctx, source, q, report.Trend, report.Recorded)
	}
	return report, err
}

// fitTrend narrows a trend to the history, which starts at recorded. For a short history, it repeats q with finer steps.
func fitTrend(ctx context.Context, source contentionSource, q record.ContentionQuery, t ui.Trend, recorded time.Time) (ui.Trend, error) {
	for {
		var refine bool
		if t, refine = t.Fit(recorded, q.Now); !refine {
			return t, nil
		}
		q.Since, q.Step, q.Steps, q.Compare, q.Top = t.Start, t.Step, len(t.Steps), false, 0
		finer, err := source.Contention(ctx, q)
		if err != nil {
			return t, err
		}
		t.Steps = finer.Steps
	}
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
