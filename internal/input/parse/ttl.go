package parse

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// A TTL is a fixed or an adaptive time to live. The zero TTL means that none was specified.
type TTL struct {
	Min time.Duration // the fixed TTL, or the lower end of the range
	Max time.Duration // the upper end of the range; 0 for a fixed TTL
}

// TTLRange parses a positive duration such as "15s", or a range such as "5s..60s". Equal ends make a fixed TTL.
func TTLRange(text string) (ttl TTL, err error) {
	low, high, isRange := strings.Cut(text, "..")
	if !isRange {
		if IsRange(text) {
			return TTL{}, errors.New("separate the ends of a range with two dots, as in 5s..60s")
		}
		ttl.Min, err = PositiveDuration(text)
		return ttl, err
	}
	switch {
	case strings.TrimSpace(low) == "" || strings.TrimSpace(high) == "":
		return TTL{}, errors.New("a range needs both ends, as in 5s..60s")
	case strings.HasPrefix(high, "."): // 5s...60s would otherwise end at 0.6 s
		return TTL{}, errors.New("separate the ends of a range with exactly two dots, as in 5s..60s")
	}
	ttl.Min, err = PositiveDuration(low)
	if err != nil {
		return TTL{}, fmt.Errorf("the lower end of the range: %w", err)
	}
	ttl.Max, err = PositiveDuration(high)
	if err != nil {
		return TTL{}, fmt.Errorf("the upper end of the range: %w", err)
	}
	switch {
	case ttl.Max < ttl.Min:
		return TTL{}, fmt.Errorf("the shorter TTL must come first: %v", TTL{ttl.Max, ttl.Min})
	case ttl.Max == ttl.Min:
		ttl.Max = 0
	}
	return ttl, nil
}

// oneDot matches a mistyped range such as "5s.60s", which is also a valid duration of 5.6 s.
var oneDot = lazyregexp.New(`[a-z]\.\d`)

// IsRange reports whether text seems to be meant as a range of durations, even if it has the wrong separator.
func IsRange(text string) bool {
	if strings.Contains(text, "..") || oneDot().MatchString(text) {
		return true
	}
	if _, err := Duration(text); err == nil {
		return false
	}
	for _, separator := range []string{"-", "–", "…", ":", ",", "~", "to"} {
		if low, high, found := strings.Cut(text, separator); found {
			_, lowErr := PositiveDuration(low)
			_, unitlessErr := PositiveDuration(low + "s")
			if _, err := PositiveDuration(high); err == nil && (lowErr == nil || unitlessErr == nil) {
				return true
			}
		}
	}
	return false
}

// String returns the form that TTLRange accepts.
func (t TTL) String() string {
	if t.Max == 0 {
		return FormatDuration(t.Min)
	}
	return FormatDuration(t.Min) + ".." + FormatDuration(t.Max)
}

// Default stores t in a driver's options, unless they already specify a TTL. An explicit maximum is kept.
func (t TTL) Default(ttl, maxTTL *time.Duration) {
	if *ttl != 0 {
		return
	}
	*ttl = t.Min
	if *maxTTL == 0 {
		*maxTTL = t.Max
	}
}
