package recordurl

import (
	"fmt"
	"math"
	"time"

	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb"
)

// parseLimits moves the keep and size parameters from a URL to o. It rejects values that are probably mistakes, because
// they would delete the history. A reader deletes nothing, so it accepts them.
func parseLimits(source *sqldb.Source, o *record.Options) error {
	if !o.ReadOnly {
		if err := checkAmbiguous(source.URL().Query()); err != nil {
			return err
		}
	}
	if text := source.Take("keep"); text != "" {
		keep, err := parse.PositiveDuration(text)
		switch {
		case err != nil:
			return invalid(fmt.Sprintf("has an invalid keep value %.60q: use days or hours, such as 30d or 12h; six months are 180d, and a year is 365d", text))
		case o.ReadOnly:
		case keep < time.Second:
			return invalid(fmt.Sprintf("has keep=%.60s, which is less than a second: use days or hours, such as 180d or 12h", text))
		case mayMeanMonths(text, keep):
			return invalid(fmt.Sprintf("has an ambiguous keep=%.60s: for %g months write keep=%.0fd, and for %[2]g minutes write keep=%[4]gs",
				text, keep.Minutes(), math.Ceil(30*keep.Minutes()), keep.Seconds()))
		}
		o.Keep = keep
	}
	if text := source.Take("size"); text != "" {
		size, err := parse.Size(text)
		switch {
		case err != nil:
			return invalid(fmt.Sprintf("has an invalid size value %.60q: %v", text, err))
		case size < record.MinSize && !o.ReadOnly:
			return invalid(fmt.Sprintf("has size=%.60s, which is too small to hold any history: use at least %dKiB, such as 500MiB", text, record.MinSize>>10))
		}
		o.Size = size
	}
	return nil
}

var onlyMinutes = lazyregexp.New(`^\s*\+?[\d.]+\s*m\s*$`)

// mayMeanMonths reports whether a duration in minutes is plausible as months: any number below 60, and whole years up
// to 9. 60m, 90m and 120m are common ways to write hours.
func mayMeanMonths(text string, keep time.Duration) bool {
	wholeYears := keep%(12*time.Minute) == 0 && keep > time.Hour && keep < 2*time.Hour
	return onlyMinutes().MatchString(text) && (keep < time.Hour || wholeYears)
}
