package backendurl

import (
	"strings"
	"time"
)

// DurationProblem says what to do about a text that is no duration, or none above zero.
func DurationProblem(text string) string {
	number := strings.TrimSpace(text)
	seconds, err := time.ParseDuration(number + "s")
	_, tooMuch := time.ParseDuration(number + "m")
	_, none := time.ParseDuration(text)
	switch {
	case none == nil, err == nil && seconds <= 0:
		return "must be greater than 0"
	case err == nil && tooMuch == nil && len(number) < 20:
		return "add a unit, such as " + number + "s or " + number + "m"
	}
	return "expected a duration such as 30s, 10m or 24h"
}
