package backendurl

import (
	"strings"
	"time"
)

// DurationHint returns a hint on how to correct text, which is not a valid positive duration.
func DurationHint(text string) string {
	number := strings.TrimSpace(text)
	seconds, secondsErr := time.ParseDuration(number + "s")
	_, minutesErr := time.ParseDuration(number + "m")
	_, parseErr := time.ParseDuration(text)
	switch {
	case parseErr == nil, secondsErr == nil && seconds <= 0:
		return "must be greater than 0"
	case secondsErr == nil && minutesErr == nil && len(number) < 20:
		return "add a unit, such as " + number + "s or " + number + "m"
	}
	return "expected a duration such as 30s, 10m or 24h"
}
