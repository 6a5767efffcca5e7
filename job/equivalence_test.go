package job

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSchedulesAreComparedByTheirTicks(t *testing.T) {
	t.Parallel()
	for want, pairs := range map[bool][][2]string{
		true: {
			{"0 3 * * SUN", "0 3 * * 0"}, {"0 3 * * 7", "0 3 * * sun"}, {"@weekly", "0 0 * * 0"},
			{"0 3 * * *", "0 3 * * 0-6"}, {"0 3 * * *", "0 3 1-31 * MON"}, {"0 3 1,31 2 *", "0 3 1 FEB *"},
			{"0 3 * * 1", "TZ=Etc/UTC 0 3 * * 1"}, {"* * * * * *", "TZ=GMT * * * * * *"},
			{"TZ=US/Eastern 0 3 * * *", "TZ=America/New_York 0 3 * * *"},
			{"TZ=Asia/Calcutta @monthly", "TZ=Asia/Kolkata @monthly"},
			{"@hourly", "@every 1h"}, {"@daily", "@every 1d"}, {"*/15 * * * *", "@every 15m"}, {"* * * * * *", "@every 1s"},
			{"TZ=Europe/Berlin @hourly", "@every 1h"}, {"TZ=Asia/Kolkata 30 * * * *", "@hourly"},
			{"TZ=Asia/Tokyo 0 9 * * *", "@daily"}, {"TZ=Europe/Berlin 0,10 * * * *", "0,10 * * * *"},
		},
		false: {
			{"0 3 * * SUN", "0 3 * * 1"}, {"0 3 13 * *", "0 3 13 * FRI"}, {"0 3 28 2 *", "0 3 28,29 2 *"},
			{"0 3 * * 1", "0 4 * * 1"}, {"0 3 1 1 *", "0 3 1 2 *"},
			{"TZ=Europe/London 0 3 * * *", "0 3 * * *"}, {"TZ=America/Phoenix @weekly", "TZ=America/Denver @weekly"},
			{"30 * * * *", "@every 1h"}, {"*/45 * * * *", "@every 45m"}, {"0,10 * * * *", "@every 30m"},
			{"@weekly", "@every 7d"}, {"0 * * * MON", "@every 1h"}, {"TZ=Europe/London @daily", "@every 1d"},
			{"TZ=Asia/Kolkata @hourly", "@hourly"}, {"TZ=Australia/Lord_Howe @hourly", "@hourly"},
			{"TZ=Asia/Kolkata 0,10 * * * *", "0,10 * * * *"}, {"TZ=Europe/Berlin 0 * * * MON", "0 * * * MON"},
		},
	} {
		for _, pair := range pairs {
			a, b := mustCron(t, pair[0]), mustCron(t, pair[1])
			assert.Equal(t, want, a.equivalent(b.text), pair)
			assert.Equal(t, want, b.equivalent(a.text), pair)

			same := true
			for at := parseTime(t, "2028-01-01T00:00:00Z"); same && at.Year() == 2028; at = at.Add(7*time.Hour + time.Minute) {
				same = a.next(at).Equal(b.next(at))
			}
			assert.Equal(t, want, same, "the ticks of %q", pair)
		}
	}
}

// See zoneBounds. Every time zone database describes 2040 with a rule, and a compact one also describes 2028 that way.
func TestTicksAcrossTheEndOfALeapYear(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ expression, after, want string }{
		{"0 3 * * *", "2040-12-30T12:00:00Z", "2040-12-31T02:00:00Z"},
		{"0 3 * * *", "2040-12-31T12:00:00Z", "2041-01-01T02:00:00Z"},
		{"0 3 1 6 *", "2040-07-01T00:00:00Z", "2041-06-01T01:00:00Z"},
	} {
		got := mustCron(t, "TZ=Europe/Berlin "+c.expression).next(parseTime(t, c.after))
		require.Equal(t, c.want, got.Format(time.RFC3339), c)
	}
}
