package job

import (
	"strings"
	"testing"
	"time"

	"github.com/robfig/cron/v3"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func parseTime(t testing.TB, text string) time.Time {
	t.Helper()
	when, err := time.Parse(time.RFC3339, text)
	require.NoError(t, err)
	return when.UTC()
}

func mustCron(t testing.TB, expression string) schedule {
	t.Helper()
	s, err := newSchedule(Options{Cron: expression})
	require.NoError(t, err)
	return s
}

// ticks returns the first n ticks after the given time, formatted in the schedule's time zone.
func ticks(t testing.TB, s schedule, after string, n int) []string {
	t.Helper()
	loc := s.loc
	if loc == nil {
		loc = time.UTC
	}
	var out []string
	for when := parseTime(t, after); len(out) < n; {
		next := s.next(when)
		require.True(t, next.After(when))
		require.Equal(t, next, s.next(next.Add(-1)), "the tick should not depend on where the search starts")
		when = next
		out = append(out, next.In(loc).Format("02 15:04:05 -0700"))
	}
	return out
}

func TestEveryAlignsToUnixEpoch(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		every       time.Duration
		after, next string
	}{
		{time.Second, "2026-03-01T12:00:00Z", "2026-03-01T12:00:01Z"},
		{15 * time.Minute, "2026-03-01T12:00:00Z", "2026-03-01T12:15:00Z"},
		{15 * time.Minute, "2026-03-01T12:14:59Z", "2026-03-01T12:15:00Z"},
		{7 * time.Minute, "1970-01-01T00:00:00Z", "1970-01-01T00:07:00Z"},
		{7 * time.Minute, "1969-12-31T23:59:00Z", "1970-01-01T00:00:00Z"},
		{7 * time.Minute, "1969-12-31T23:51:00Z", "1969-12-31T23:53:00Z"},
		{7 * 24 * time.Hour, "2026-03-01T12:00:00Z", "2026-03-05T00:00:00Z"}, // January 1, 1970 was a Thursday
		{1500 * time.Millisecond, "1970-01-01T00:00:01Z", "1970-01-01T00:00:01.5Z"},
	} {
		s, err := newSchedule(Options{Every: c.every})
		require.NoError(t, err)
		require.Equal(t, parseTime(t, c.next), s.next(parseTime(t, c.after)), "%v after %v", c.every, c.after)
		same := mustCron(t, "@every "+c.every.String())
		require.Equal(t, s, same)
		read, err := parseSchedule(s.text)
		require.NoError(t, err)
		require.Equal(t, s, read)
	}
}

func TestCronNextTickAndStoredForm(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ expression, next, text string }{
		{"0 3 * * *", "2026-03-02T03:00:00Z", "CRON_TZ=UTC 0 3 * * *"},
		{"  0  3 *\t* * ", "2026-03-02T03:00:00Z", "CRON_TZ=UTC 0 3 * * *"},
		{"30 0 3 * * *", "2026-03-02T03:00:30Z", "CRON_TZ=UTC 30 0 3 * * *"},
		{"*/20 * * * *", "2026-03-01T12:20:00Z", "CRON_TZ=UTC */20 * * * *"},
		{"0 0 1 JAN,jul *", "2026-07-01T00:00:00Z", "CRON_TZ=UTC 0 0 1 JAN,jul *"},
		{"0 0 13 * 5", "2026-03-06T00:00:00Z", "CRON_TZ=UTC 0 0 13 * 5"}, // the 13th or a Friday
		{"0 0 29 2 *", "2028-02-29T00:00:00Z", "CRON_TZ=UTC 0 0 29 2 *"},
		{"0 3 * * 7", "2026-03-08T03:00:00Z", "CRON_TZ=UTC 0 3 * * 0"}, // older versions cannot read 7
		{"@every 1d", "2026-03-02T00:00:00Z", "@every 24h0m0s"},
		{"@daily", "2026-03-02T00:00:00Z", "CRON_TZ=UTC @daily"},
		{"@weekly", "2026-03-08T00:00:00Z", "CRON_TZ=UTC @weekly"},
		{"CRON_TZ=Europe/Berlin 0 3 * * *", "2026-03-02T02:00:00Z", "CRON_TZ=Europe/Berlin 0 3 * * *"},
		{"TZ=Asia/Kolkata 0 3 * * *", "2026-03-01T21:30:00Z", "CRON_TZ=Asia/Kolkata 0 3 * * *"},
	} {
		s := mustCron(t, c.expression)
		require.Equal(t, parseTime(t, c.next), s.next(parseTime(t, "2026-03-01T12:00:00Z")), c.expression)
		require.Equal(t, c.text, s.text)
		read, err := parseSchedule(s.text)
		require.NoError(t, err)
		require.Equal(t, s.text, read.text)
	}
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	s, err := newSchedule(Options{Cron: "0 3 * * *", Location: berlin})
	require.NoError(t, err)
	require.Equal(t, mustCron(t, "CRON_TZ=Europe/Berlin 0 3 * * *").text, s.text)
}

func TestInvalidSchedules(t *testing.T) {
	t.Parallel()
	for field, all := range map[string][]Options{
		"Every": {
			{}, {Every: -time.Second}, {Every: time.Millisecond}, {Every: 367 * 24 * time.Hour},
		},
		"Cron": {
			{Every: time.Second, Cron: "* * * * *"}, {Cron: " "}, {Cron: "* * * *"}, {Cron: "* * * * * * *"},
			{Cron: "60 * * * *"}, {Cron: "5-1 * * * *"}, {Cron: "*/0 * * * *"}, {Cron: "x * * * *"}, {Cron: "0 0 * * 8"},
			{Cron: "0 3 * * ? *"}, {Cron: "0 0 * * " + strings.Repeat("0-7,", 60) + "0"},
			{Cron: ", * * * * *"}, {Cron: "1,,2 * * * *"}, {Cron: "*-5 * * * *"}, {Cron: "0 0 30 2 *"},
			{Cron: "TZ="}, {Cron: "TZ=UTC"}, {Cron: "CRON_TZ=UTC"}, {Cron: "TZ= * * * * *"}, {Cron: "TZ=TZ=TZ="},
			{Cron: "CRON_TZ=Nowhere/Town * * * * *"}, {Cron: "TZ=UTC TZ=UTC * * * *"}, {Cron: "TZ=../etc * * * * *"},
			{Cron: "@reboot"}, {Cron: "@every"}, {Cron: "@every soon"}, {Cron: "@every 10ms"}, {Cron: "@every 500ms"},
			{Cron: "TZ=UTC @every 1h"}, {Cron: "@every 1h", Location: time.UTC}, {Cron: strings.Repeat("1,", 200) + "1 * * * *"},
		},
		"Location": {
			{Every: time.Second, Location: time.UTC}, {Cron: "@daily", Location: time.Local},
			{Cron: "TZ=Local @daily"}, {Cron: "TZ=UTC @daily", Location: time.UTC},
			{Cron: "@daily", Location: time.FixedZone("", 3600)}, {Cron: "@daily", Location: time.FixedZone("mine", 3600)},
		},
	} {
		for _, o := range all {
			_, err := newSchedule(o)
			require.ErrorIs(t, err, recipes.ErrInvalid, "%+v", o)
			invalid := (*recipes.InvalidError)(nil)
			require.ErrorAs(t, err, &invalid)
			if field != "Cron" || !strings.HasPrefix(o.Cron, "@every") { // some of these errors name another field
				require.Equal(t, "Options."+field, invalid.Field, "%+v: %v", o, err)
			}
		}
	}
}

// Older versions store these expressions, and run them with these ticks.
func TestRejectedExpressionsStayReadable(t *testing.T) {
	t.Parallel()
	for expression, next := range map[string]string{
		"0 3 * * ? *": "2026-03-01T12:03:00Z", "*/90 * * * *": "2026-03-01T13:00:00Z",
	} {
		require.ErrorIs(t, Options{Cron: expression}.Validate(), recipes.ErrInvalid, expression)
		s, err := parseSchedule("CRON_TZ=UTC " + expression)
		require.NoError(t, err)
		require.Equal(t, parseTime(t, next), s.next(parseTime(t, "2026-03-01T12:00:00Z")), expression)
	}
	for _, malformed := range []string{"TZ=UTC TZ=UTC", "TZ=UTC", ", * * * * *"} {
		_, err := parseSchedule(malformed)
		require.ErrorIs(t, err, recipes.ErrInvalid, malformed)
	}
}

// A holder that only spells the schedule differently still catches up on missed ticks.
func TestEquivalentSchedules(t *testing.T) {
	t.Parallel()
	now := parseTime(t, "2026-03-10T12:00:00Z")
	for _, c := range []struct {
		own, stored string
		want        bool
	}{
		{"@daily", "CRON_TZ=UTC 0 0 0 * * ?", true},
		{"0 3 1-31/2 * MON", "CRON_TZ=UTC 0 3 */2 * 1", true},
		{"@every 1d", "@every 24h", true},
		{"@daily", "CRON_TZ=Europe/Berlin @daily", false},
		{"0 3 * * 1", "CRON_TZ=UTC 0 3 1-31 * 1", false},
		{"0 3 * * *", "CRON_TZ=UTC 0 3 * * ? *", false},
		{"@every 1d", "@every 1h0m0s", false},
		{"@daily", "", false},
	} {
		p, err := Options{Cron: c.own, Missed: RunOnce}.plan()
		require.NoError(t, err)
		require.Equal(t, c.want, p.schedule.equivalent(c.stored), "%+v", c)
		s := p.step(record{Schedule: c.stored, Settled: now.AddDate(0, 0, -8)}, situation{now: now})
		require.Equal(t, c.want, s.run != nil, "%+v", c)
		require.Equal(t, p.schedule.text, s.write.Schedule)
	}
}

// See nextCron for the rules.
func TestTicksAtDaylightSavingTransitions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, expression, after string
		want                    []string
	}{
		{"skipped hour", "CRON_TZ=Europe/Berlin 30 2 * * *", "2026-03-28T00:00:00Z",
			[]string{"28 02:30:00 +0100", "29 03:30:00 +0200", "30 02:30:00 +0200"}},
		{"shifted tick coincides with another", "CRON_TZ=Europe/Berlin 30 2,3 * * *", "2026-03-28T12:00:00Z",
			[]string{"29 03:30:00 +0200", "30 02:30:00 +0200", "30 03:30:00 +0200"}},
		{"several shifted ticks coincide", "CRON_TZ=Europe/Berlin 10,40 2,3 * * *", "2026-03-28T12:00:00Z",
			[]string{"29 03:10:00 +0200", "29 03:40:00 +0200", "30 02:10:00 +0200"}},
		{"after the skipped hour", "CRON_TZ=Europe/Berlin 0 3 * * *", "2026-03-28T12:00:00Z",
			[]string{"29 03:00:00 +0200", "30 03:00:00 +0200"}},
		{"several ticks in the skipped hour", "CRON_TZ=Europe/Berlin */20 2 * * *", "2026-03-28T12:00:00Z",
			[]string{"29 03:00:00 +0200", "29 03:20:00 +0200", "29 03:40:00 +0200", "30 02:00:00 +0200"}},
		{"repeated hour", "CRON_TZ=Europe/Berlin 30 2 * * *", "2026-10-24T12:00:00Z",
			[]string{"25 02:30:00 +0200", "26 02:30:00 +0100"}},
		{"after the repeated hour", "CRON_TZ=Europe/Berlin 0 3 * * *", "2026-10-24T12:00:00Z",
			[]string{"25 03:00:00 +0100", "26 03:00:00 +0100"}},
		{"hourly, skipped hour", "CRON_TZ=Europe/Berlin 30 * * * *", "2026-03-29T00:00:00Z",
			[]string{"29 01:30:00 +0100", "29 03:30:00 +0200", "29 04:30:00 +0200"}},
		{"hourly, repeated hour", "CRON_TZ=Europe/Berlin 30 * * * *", "2026-10-25T00:00:00Z",
			[]string{"25 02:30:00 +0200", "25 02:30:00 +0100", "25 03:30:00 +0100"}},
		{"skipped midnight", "CRON_TZ=America/Santiago @daily", "2026-09-05T12:00:00Z",
			[]string{"06 01:00:00 -0300", "07 00:00:00 -0300"}},
		{"repeated midnight", "CRON_TZ=America/Havana 30 0 * * *", "2026-10-31T12:00:00Z",
			[]string{"01 00:30:00 -0400", "02 00:30:00 -0500"}},
		{"skipped half hour", "CRON_TZ=Australia/Lord_Howe 15 2 * * *", "2026-10-03T00:00:00Z",
			[]string{"04 02:45:00 +1100", "05 02:15:00 +1100"}},
		{"repeated half hour", "CRON_TZ=Australia/Lord_Howe 0 2 * * *", "2026-04-04T00:00:00Z",
			[]string{"05 02:00:00 +1030", "06 02:00:00 +1030"}},
		{"skipped day", "CRON_TZ=Pacific/Apia 0 12 * * *", "2011-12-29T12:00:00Z",
			[]string{"29 12:00:00 -1000", "31 12:00:00 +1400", "01 12:00:00 +1400"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			require.Equal(t, c.want, ticks(t, mustCron(t, c.expression), c.after, len(c.want)))
		})
	}
}

// This documents the behavior of the cron library that schedule works around.
func TestCronLibraryQuirks(t *testing.T) {
	t.Parallel()
	s, err := cron.ParseStandard("CRON_TZ=Europe/Berlin 30 2 * * *")
	require.NoError(t, err)
	require.Equal(t, parseTime(t, "2026-03-30T00:30:00Z"), s.Next(parseTime(t, "2026-03-28T12:00:00Z")), "the library skips the tick")
	first := s.Next(parseTime(t, "2026-10-24T12:00:00Z"))
	require.Equal(t, first.Add(time.Hour), s.Next(first), "the library repeats the tick")
	require.Panics(t, func() { _, _ = cron.ParseStandard("CRON_TZ=Europe/Berlin") })
}

func TestRecentReturnsLatestTicks(t *testing.T) {
	t.Parallel()
	now := parseTime(t, "2026-03-01T12:00:00Z")
	minutely, nightly, yearly := mustCron(t, "* * * * *"), mustCron(t, "0 3 * * *"), mustCron(t, "@yearly")
	for _, c := range []struct {
		s           schedule
		after       time.Time
		limit, want int
	}{
		{minutely, now, 10, 0},
		{minutely, now.Add(time.Hour), 10, 0},
		{minutely, now.Add(-time.Second), 10, 1},
		{minutely, now.Add(-5 * time.Minute), 10, 5},
		{minutely, now.AddDate(-40, 0, 0), 1000, 1000},
		{nightly, now.AddDate(0, 0, -3), 10, 3},
		{nightly, now.AddDate(-2, 0, 0), 10, 10},
		{yearly, now.AddDate(-3, 0, 0), 10, 3},
		{yearly, now.AddDate(-30, 0, 0), 10, 10},
		{mustCron(t, "* * 3 * * *"), now.AddDate(0, 0, -1), 1000, 1000},
	} {
		got := c.s.recent(c.after, now, c.limit)
		require.Len(t, got, c.want, "%s since %v", c.s.text, c.after)
		for i, tick := range got {
			require.True(t, tick.After(c.after) && !tick.After(now))
			if i > 0 {
				require.Equal(t, tick, c.s.next(got[i-1]))
			}
		}
		if n := len(got); n > 0 {
			require.True(t, c.s.next(got[n-1]).After(now), "the latest tick should be included")
		}
	}
}

// The stored form of a maximum-length expression is longer still, because of its time zone.
func TestLongestExpressionRoundTrips(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("1,", 122) + "1 * * * *"
	s, err := newSchedule(Options{Cron: long + strings.Repeat(" ", maxTextLen-len(long))})
	require.NoError(t, err)
	again, err := parseSchedule(zonePrefix + "America/Argentina/ComodRivadavia " + strings.TrimPrefix(s.text, zonePrefix+"UTC "))
	require.NoError(t, err)
	require.Equal(t, s.spec.Minute, again.spec.Minute)
}

// FuzzSchedule checks that any valid expression yields increasing ticks, and that its stored form yields the same ones.
func FuzzSchedule(f *testing.F) {
	for _, seed := range []string{
		"0 3 * * *", "TZ=0", "CRON_TZ=Europe/Berlin 30 2 * * 1-5", "@every 1m", "@daily", "*/5 * * * * *", ", * * * *", "1-2-3/4/5 * * * *",
	} {
		f.Add(seed, int64(1774747800))
	}
	f.Fuzz(func(t *testing.T, expression string, seconds int64) {
		s, err := newSchedule(Options{Cron: expression})
		if err != nil {
			require.ErrorIs(t, err, recipes.ErrInvalid)
			return
		}
		again, err := parseSchedule(s.text)
		require.NoError(t, err)
		when := time.Unix(seconds%(1<<33), 0)
		for range 3 {
			next := s.next(when)
			if next.IsZero() {
				return
			}
			require.True(t, next.After(when))
			require.Equal(t, next, again.next(when))
			when = next
		}
	})
}
