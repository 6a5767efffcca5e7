package console

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/redact"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A timelineSource is a Recorder that reports timelines, as a *record.Record does.
type timelineSource interface {
	Timeline(ctx context.Context, q record.TimelineQuery) (record.Timeline, error)
}

func (c *Console) timelineRoutes() []route {
	params := paramSpec{single: []string{"since", "until", "at", "span", "tz", "prefix", "host", "kind", "backend", "cluster", "view", "show"}}.
		mistaking("since", "from", "start").mistaking("until", "to", "end").mistaking("at", "time").mistaking("span", "period", "range", "last").
		mistaking("tz", "zone", "timezone").mistaking("prefix", "name", "q", "search", "filter").mistaking("kind", "type").mistaking("", "user")
	return []route{{string(ui.SectionTimeline), params, c.inUTC(c.timelinePage)}}
}

// timelinePage shows what happened to all objects during a period.
func (c *Console) timelinePage(ec echo.Context) error {
	user, r := principalOf(ec), c.renderer(ec)
	filter, err := parseTimelineFilter(ec, r.Now)
	if err != nil {
		return err
	}
	report := ui.TimelineReport{Filter: filter, Period: filter.Period}
	switch c.opts.Record.(type) {
	case nil:
		report.Unavailable = "This console does not record history. To see what happened earlier, start it with --record."
	case timelineSource:
		ctx, cancel := context.WithTimeout(ec.Request().Context(), historyTimeout)
		defer cancel()
		if report, err = c.readFittedTimeline(ctx, user, filter, r.Now); err != nil {
			return historyError(err)
		}
	default:
		report.Unavailable = "This console's history database does not report timelines. Its Recorder needs the method Timeline."
	}
	return writePage(ec, http.StatusOK, r.Timeline(report))
}

func parseTimelineFilter(ec echo.Context, now time.Time) (f ui.TimelineFilter, err error) {
	get := func(name string) string { return strings.TrimSpace(ec.QueryParam(name)) }
	f = ui.TimelineFilter{
		Prefix: strings.TrimSuffix(get("prefix"), "*"), Host: get("host"), Kind: recipes.Kind(get("kind")),
		Table: get("view") == "table", ShowAll: get("show") == "all",
	}
	if f.Kind != "" && !slices.Contains(ui.TimelineKinds, f.Kind) {
		return f, badParameter("kind", get("kind"), "expected one kind that has holds, such as lock, mutex, election, job or queue")
	}
	if !f.Table && get("view") != "" && get("view") != "chart" {
		return f, badParameter("view", get("view"), "expected chart or table")
	}
	f.Period, err = parseBoundedPeriod(get, now)
	if err != nil {
		return f, err
	}
	if get("since")+get("until")+get("at") == "" {
		f.Span = get("span")
	}
	f.Backend, err = parseBackendFilter(ec)
	return f, err
}

// readFittedTimeline reads the filter's period. That defaults to the last hour, or to less if the history is new.
func (c *Console) readFittedTimeline(ctx context.Context, user principal, f ui.TimelineFilter, now time.Time) (ui.TimelineReport, error) {
	if f.Period.IsSet() {
		return c.readTimeline(ctx, user, f, f.Period, now)
	}
	hour := history.Period{From: now.Add(-time.Hour), Until: now}
	report, err := c.readTimeline(ctx, user, f, hour, now)
	if start := report.Start(); err == nil && start.After(hour.Middle()) && start.Before(now) {
		return c.readTimeline(ctx, user, f, history.Period{From: now.Add(-max(now.Sub(start), time.Minute)), Until: now}, now)
	}
	return report, err
}

// readTimeline reads what a user may see of a period.
func (c *Console) readTimeline(ctx context.Context, user principal, f ui.TimelineFilter, p history.Period, now time.Time) (report ui.TimelineReport, err error) {
	report = ui.TimelineReport{Filter: f, Period: p}
	scope, err := c.newHistoryScope(user, f.Backend)
	if err != nil {
		return report, err
	}
	q := record.TimelineQuery{
		Period: record.Period{From: p.From, Until: p.Until}, At: p.At, Now: now, Lanes: f.Lanes(),
		Prefix: f.Prefix, Host: f.Host, Backends: scope.recorded, Match: scope.match,
	}
	if f.Kind != "" {
		q.Kinds = []recipes.Kind{f.Kind}
	}
	report.Timeline, err = c.opts.Record.(timelineSource).Timeline(ctx, q)
	if err != nil {
		return report, err
	}
	for i := range report.Lanes {
		lane := &report.Lanes[i]
		lane.Backend = scope.shown[lane.Backend]
		if !user.may(access.SeeValues, lane.Backend, lane.Name) {
			for j, h := range lane.Holds {
				lane.Holds[j] = redact.Hold(h)
			}
		}
	}
	for _, b := range scope.backends {
		past, err := c.readBackendPast(ctx, user, b, p, now)
		if err != nil {
			return report, err
		}
		report.Backends = append(report.Backends, past)
	}
	for a, err := range c.openAudit(ctx, user, f.Backend).Acts(ctx, record.Query{Since: p.From, Until: p.Until, Prefix: f.Prefix}) {
		if err != nil || !report.AddAct(a) {
			return report, err
		}
	}
	return report, nil
}

// readBackendPast reads the coverage of a backend during a period, and the deadlocks and freezes that a user may see.
func (c *Console) readBackendPast(ctx context.Context, user principal, b live.Backend, p history.Period, now time.Time) (past ui.BackendPast, err error) {
	past.Backend = b
	past.Coverage, err = c.writers[b.Name].ReadCoverage(ctx, p, now)
	if err != nil {
		return past, err
	}
	visible := func(name string) bool { return user.may(access.See, b.Name, name) }
	past.Deadlocks, err = c.writers[b.Name].ReadDeadlocks(ctx, p, past.Coverage, visible, now)
	if err != nil {
		return past, err
	}
	active, known := b.ActiveFreezes(now)
	past.Freezes, err = history.ReadFreezes(ctx, c.openAudit(ctx, user, b.Name), active, known && b.State == live.StateLive, now)
	past.Freezes = slices.DeleteFunc(past.Freezes, func(f history.Freeze) bool {
		return !f.Period(now).Overlaps(p) || !user.maySeeAct(b.Name, recipes.Act{Do: recipes.ActFreeze, Name: f.Target})
	})
	return past, err
}
