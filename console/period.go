package console

import (
	"net/url"
	"time"

	"github.com/lockctl/lockctl/internal/when"
)

const (
	defaultSpan = "1h" // around a moment
	leastPeriod = time.Second
	mostPeriod  = 100 * 366 * 24 * time.Hour
)

// A period is the time that a history shows. The zero value is for the latest that there is.
type period struct {
	From, Until time.Time
	At          time.Time // the moment that somebody asks about; zero for none
}

// readPeriod reads a period from an address: since and until, or at with a span around it. Times without a zone are UTC.
func readPeriod(get func(string) string, now time.Time) (p period, err error) {
	for name, t := range map[string]*time.Time{"since": &p.From, "until": &p.Until, "at": &p.At} {
		if text := get(name); text != "" {
			if *t, err = when.Parse(text, now.UTC()); err != nil {
				return p, badParameter(name, text, "expected a time, such as 2026-12-01T03:00Z (UTC unless it includes a time zone)")
			}
		}
	}
	switch {
	case !p.From.IsZero() && p.Until.IsZero():
		p.Until = now.UTC()
	case p.From.IsZero() && !p.Until.IsZero():
		p.From = p.Until.Add(-24 * time.Hour)
	case p.From.IsZero() && !p.At.IsZero():
		text := get("span")
		if text == "" {
			text = defaultSpan
		}
		span, ok := when.Duration(text)
		if !ok || span > mostPeriod {
			return p, badParameter("span", text, "expected a duration, such as 10m, 1h or 7d")
		}
		p = around(p.At, span, p.At)
	}
	if p.chosen() && p.length() < leastPeriod {
		return p, badParameter("until", p.Until.Format(time.RFC3339), "it must be later than “since”")
	}
	return p, nil
}

// around is a period in whose middle a moment is.
func around(middle time.Time, length time.Duration, at time.Time) period {
	length = min(max(length, leastPeriod), mostPeriod)
	from := middle.Add(-length / 2)
	return period{From: from, Until: from.Add(length), At: at}
}

func (p period) chosen() bool          { return !p.From.IsZero() }
func (p period) length() time.Duration { return p.Until.Sub(p.From) }
func (p period) middle() time.Time     { return p.From.Add(p.length() / 2) }

// query is the period in an address, which shows it again at any time.
func (p period) query() string {
	if !p.chosen() {
		return ""
	}
	text := func(t time.Time) string { return url.QueryEscape(t.UTC().Format(time.RFC3339Nano)) }
	q := "&since=" + text(p.From) + "&until=" + text(p.Until)
	if !p.At.IsZero() {
		q += "&at=" + text(p.At)
	}
	return q
}

// shifted is the period so many times its length later.
func (p period) shifted(by float64) period {
	d := time.Duration(by * float64(p.length()))
	return period{From: p.From.Add(d), Until: p.Until.Add(d)}
}

// scaled is a longer or shorter period around the same moment.
func (p period) scaled(by float64) period {
	middle := p.middle()
	if !p.At.IsZero() {
		middle = p.At
	}
	return around(middle, time.Duration(by*float64(p.length())), p.At)
}

// spanChoices are the lengths that the form offers.
var spanChoices = []struct {
	value, title string
	length       time.Duration
}{
	{"10m", "10 minutes", 10 * time.Minute}, {"1h", "1 hour", time.Hour}, {"6h", "6 hours", 6 * time.Hour}, {"1d", "1 day", 24 * time.Hour},
	{"7d", "7 days", 7 * 24 * time.Hour}, {"30d", "30 days", 30 * 24 * time.Hour},
}

// span is the choice that comes next to the period's length.
func (p period) span() string {
	choice := defaultSpan
	for _, s := range spanChoices {
		if s.length <= p.length() {
			choice = s.value
		}
	}
	return choice
}
