package ui

import (
	"maps"
	"net/url"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/history"
)

// DefaultSpan is the length of the period around an instant, unless the URL specifies one.
const DefaultSpan = "1h"

// A periodPicker is the data of the forms and links that select the period of a page.
type periodPicker struct {
	Site      Site
	Path      string
	Keep      url.Values     // the page's other parameters
	Requested history.Period // not set if the page has chosen the period
	Shown     history.Period
	Now       time.Time
}

func (p periodPicker) action() templ.SafeURL { return templ.SafeURL(p.Site.Base + p.Path) }

// url returns the URL of the page for a period.
func (p periodPicker) url(period history.Period) templ.SafeURL {
	parameters := periodParameters(period)
	maps.Copy(parameters, p.Keep)
	return templ.SafeURL(p.Site.page(p.Path, parameters))
}

// A periodLink is a link to another period.
type periodLink struct {
	Title string
	Href  templ.SafeURL
}

// links returns the links that pan and zoom the period.
func (p periodPicker) links() []periodLink {
	all := []periodLink{{"← Earlier", p.url(p.Shown.Shift(-0.5))}}
	if p.Shown.Until.Before(p.Now) {
		all = append(all, periodLink{"Later →", p.url(p.Shown.Shift(0.5))})
	}
	if p.Shown.Length() > history.MinPeriod {
		all = append(all, periodLink{"Zoom in", p.url(p.Shown.Scale(1.0 / 3))})
	}
	return append(all, periodLink{"Zoom out", p.url(p.Shown.Scale(3))}, periodLink{"Latest", p.url(history.Period{})})
}

// periodParameters returns the URL parameters that select p, as absolute times.
func periodParameters(p history.Period) url.Values {
	parameters := url.Values{}
	for name, t := range map[string]time.Time{"since": p.From.Truncate(time.Millisecond), "until": p.Until.Truncate(time.Millisecond), "at": p.At} {
		if !t.IsZero() {
			parameters.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	return parameters
}

// periodQuery returns periodParameters as the suffix for a URL that has other parameters.
func periodQuery(p history.Period) string {
	if !p.IsSet() {
		return ""
	}
	return "&" + periodParameters(p).Encode()
}

// spanChoices are the lengths that pages offer.
var spanChoices = []struct {
	value, short, title string
	length              time.Duration
}{
	{"10m", "10 min", "10 minutes", 10 * time.Minute}, {"1h", "1 h", "1 hour", time.Hour}, {"6h", "6 h", "6 hours", 6 * time.Hour},
	{"1d", "24 h", "1 day", 24 * time.Hour}, {"7d", "7 d", "7 days", 7 * 24 * time.Hour}, {"30d", "30 d", "30 days", 30 * 24 * time.Hour},
}

// closestSpan returns the longest choice that fits into p, or the default if p has no center.
func closestSpan(p history.Period) string {
	choice := DefaultSpan
	for _, s := range spanChoices {
		if s.length <= p.Length() && !p.At.IsZero() {
			choice = s.value
		}
	}
	return choice
}
