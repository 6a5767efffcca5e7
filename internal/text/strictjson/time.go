package strictjson

import (
	"fmt"
	"time"
)

// TimeProblem describes why a decoded time cannot be encoded again, or returns "". For example, encoding/json
// accepts the offset "+24:00", and "9999-12-31T23:59:59-01:00", which is in the year 10000 in UTC.
func TimeProblem(t time.Time) string {
	if _, offset := t.Zone(); offset <= -24*3600 || offset >= 24*3600 {
		return "has a timestamp with an invalid UTC offset"
	}
	if year := t.UTC().Year(); year < 0 || year > 9999 {
		return fmt.Sprintf("has a timestamp in the out-of-range year %d", year)
	}
	return ""
}

// RepairTime returns t, or the zero time if t cannot be encoded. Use it before exposing a decoded time to callers.
func RepairTime(t time.Time) time.Time {
	if TimeProblem(t) != "" {
		return time.Time{}
	}
	return t
}
