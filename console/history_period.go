package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"
	_ "time/tzdata" // browsers name their time zone, and a container may have no time zone database

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// parsePeriod reads a period from the parameters since, until, at and span. A span extends from since, up to until or
// around at, and otherwise ends now. Times without a zone are in UTC.
func parsePeriod(get func(string) string, now time.Time) (p history.Period, err error) {
	if err := parseTimes(get, now, map[string]*time.Time{"since": &p.From, "until": &p.Until, "at": &p.At}); err != nil {
		return p, err
	}
	text := get("span")
	span, err := parse.PositiveDuration(cmp.Or(text, ui.DefaultSpan))
	if err != nil || span > history.MaxPeriod {
		return p, badParameter("span", text, "expected a duration, such as 10m, 1h or 7d")
	}
	span = max(span, history.MinPeriod)
	switch hasFrom, hasUntil, hasSpan := !p.From.IsZero(), !p.Until.IsZero(), text != ""; {
	case hasFrom && hasUntil:
		if hasSpan && span != p.Length() {
			return p, badParameter("span", text, "“since” and “until” already determine the period; remove one of the three")
		}
	case hasFrom && hasSpan:
		p.Until = p.From.Add(span)
	case hasFrom:
		p.Until = now.UTC()
	case hasUntil && hasSpan:
		p.From = p.Until.Add(-span)
	case hasUntil:
		p.From = p.Until.Add(-24 * time.Hour)
	case !p.At.IsZero():
		p = history.Around(p.At, span, p.At)
	case hasSpan:
		p.From, p.Until = now.UTC().Add(-span), now.UTC()
	}
	if p.IsSet() && p.Length() < history.MinPeriod {
		return p, emptyPeriod(cmp.Or(get("until"), "now"), p.From, p.Until)
	}
	return p, nil
}

// parseBoundedPeriod is like parsePeriod, for pages that divide the period into steps.
func parseBoundedPeriod(get func(string) string, now time.Time) (history.Period, error) {
	p, err := parsePeriod(get, now)
	if err == nil && p.Length() > history.MaxPeriod {
		return p, badParameter("since", get("since"), "the period must not exceed 100 years")
	}
	return p, err
}

// emptyPeriod returns the error for a period that does not end after its start. It includes the resolved times, because
// a time of day can mean yesterday.
func emptyPeriod(untilText string, since, until time.Time) error {
	return badParameter("until", untilText, fmt.Sprintf("it must be later than “since”, but the period is from %s until %s",
		since.UTC().Format(time.RFC3339), until.UTC().Format(time.RFC3339)))
}

// spacedOffset matches a time of day and a zone offset whose "+" was decoded as a space.
var spacedOffset = lazyregexp.New(`(:\d\d(?:\.\d+)?) ((?:0\d|1[0-4])(?::?\d\d)?)$`)

// parseTimes reads the named parameters that are set. Times without a zone are in UTC.
func parseTimes(get func(string) string, now time.Time, into map[string]*time.Time) error {
	return parseLocalTimes(get, now.UTC(), into)
}

// parseLocalTimes is like parseTimes, but defaults to the zone of now.
func parseLocalTimes(get func(string) string, now time.Time, into map[string]*time.Time) (err error) {
	for name, t := range into {
		read := parse.Time
		if name == "until" {
			read = parse.End
		}
		if text := get(name); text != "" {
			*t, err = read(spacedOffset().ReplaceAllString(text, "$1+$2"), now)
			if err != nil {
				return badParameter(name, text, err.Error())
			}
		}
	}
	return nil
}

// inUTC wraps the handler of a page with a period. It redirects a request whose parameter tz names a time zone to a URL
// with absolute times in UTC, which shows the same period to every user on every day.
func (c *Console) inUTC(next echo.HandlerFunc) echo.HandlerFunc {
	return func(ec echo.Context) error {
		name := strings.TrimSpace(ec.QueryParam("tz"))
		if name == "" {
			return next(ec)
		}
		zone, err := time.LoadLocation(name)
		if err != nil || zone == time.Local {
			return badParameter("tz", name, "expected a time zone, such as UTC or Europe/Berlin")
		}
		values, times := maps.Clone(ec.QueryParams()), map[string]*time.Time{"since": {}, "until": {}, "at": {}}
		if err := parseLocalTimes(values.Get, c.opts.Now().In(zone), times); err != nil {
			return err
		}
		for name, t := range times {
			if !t.IsZero() {
				values.Set(name, t.UTC().Format(time.RFC3339Nano))
			}
		}
		values.Del("tz")
		return ec.Redirect(http.StatusSeeOther, ec.Path()+"?"+values.Encode())
	}
}
