package strictjson

import (
	"fmt"
	"time"
)

// TimeProblem says why a time that was read can't be written again, or "". encoding/json reads the zone
// "+24:00", and "9999-12-31T23:59:59-01:00" is in the year 10000.
func TimeProblem(t time.Time) string {
	if _, offset := t.Zone(); offset <= -24*3600 || offset >= 24*3600 {
		return "has a timestamp with an invalid UTC offset"
	}
	if year := t.UTC().Year(); year < 0 || year > 9999 {
		return fmt.Sprintf("has a timestamp in the out-of-range year %d", year)
	}
	return ""
}

// Time is a time that was read, for those who look at it from outside: zero if it can't be written.
func Time(t time.Time) time.Time {
	if TimeProblem(t) != "" {
		return time.Time{}
	}
	return t
}
