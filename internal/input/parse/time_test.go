package parse_test

import (
	"testing"
	"time"
	_ "time/tzdata" // for machines without a zone database

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/input/parse"
)

var now = time.Date(2026, 12, 20, 1, 30, 0, 0, time.FixedZone("CET", 3600))

type timeParser func(string, time.Time) (time.Time, error)

func requireTimes(t *testing.T, parser timeParser, now time.Time, cases map[string]string) {
	t.Helper()
	for text, want := range cases {
		got, err := parser(text, now)
		require.NoError(t, err, "%q", text)
		require.Equal(t, want, got.Format(time.RFC3339Nano), "%q", text)
	}
}

func requireRefusals(t *testing.T, parser timeParser, cases map[string][]string) {
	t.Helper()
	for want, texts := range cases {
		for _, text := range texts {
			_, err := parser(text, now)
			require.ErrorContains(t, err, want, "%q", text)
		}
	}
}

func TestTime(t *testing.T) {
	requireTimes(t, parse.Time, now, map[string]string{
		"now":                           "2026-12-20T01:30:00+01:00",
		"0s":                            "2026-12-20T01:30:00+01:00",
		"7d":                            "2026-12-13T01:30:00+01:00",
		"-7d":                           "2026-12-13T01:30:00+01:00",
		"1w2d12h":                       "2026-12-10T13:30:00+01:00",
		"1.5d":                          "2026-12-18T13:30:00+01:00",
		"2 hours ago":                   "2026-12-19T23:30:00+01:00",
		"today":                         "2026-12-20T00:00:00+01:00",
		"Yesterday":                     "2026-12-19T00:00:00+01:00",
		"yesterday 3pm":                 "2026-12-19T15:00:00+01:00",
		"01:00":                         "2026-12-20T01:00:00+01:00",
		"9:15":                          "2026-12-19T09:15:00+01:00",
		"2026-12-01":                    "2026-12-01T00:00:00+01:00",
		"2026/12/1":                     "2026-12-01T00:00:00+01:00",
		"2026-12-01 03:00":              "2026-12-01T03:00:00+01:00",
		"2026-12-01  12:30 AM":          "2026-12-01T00:30:00+01:00",
		" 2026-12-01T03:00:05 ":         "2026-12-01T03:00:05+01:00",
		"2026-12-01T03:00Z":             "2026-12-01T03:00:00Z",
		"2026-12-01 03:00:00 UTC":       "2026-12-01T03:00:00Z",
		"2026-12-01T03:00:00.25-05:00":  "2026-12-01T03:00:00.25-05:00",
		"2026-12-01 03:00:00+02":        "2026-12-01T03:00:00+02:00",
		"2026-12-01 03:00:00 +0530 IST": "2026-12-01T03:00:00+05:30",
		"2026-12-01T03:00:00 02:00":     "2026-12-01T03:00:00+02:00",
		"2026-12-01T03:00:00,5+00:00":   "2026-12-01T03:00:00.5Z",
		"@1796094000":                   "2026-12-01T04:00:00+01:00",
	})
	requireRefusals(t, parse.Time, map[string][]string{
		"use a value such as": {"", " ", "7", "+7d", "7d-1h", "d", "soon", "999999d", "03/04/2026", "1796094000", "@1796094000000", "\x1b[31m"},
		"no such date":        {"2026-13-01", "2026-02-30", "2026-31-12 03:00"},
		"no such time":        {"2026-12-01 25:00", "13pm", "12:60"},
		"time zone":           {"2026-12-01 03:00 CST", "2026-12-01 03:00 05:00", "03:00 +1", "03:00 UTC+2"},
		"use days":            {"1 month ago", "1y"},
		"minutes or months":   {"6M"},
	})
}

func TestEndIncludesTheNamedDay(t *testing.T) {
	requireTimes(t, parse.End, now, map[string]string{
		"2026-12-01":             "2026-12-02T00:00:00+01:00",
		"2026-12-31":             "2027-01-01T00:00:00+01:00",
		"yesterday":              "2026-12-20T00:00:00+01:00",
		"today":                  "2026-12-20T00:00:00+01:00",
		"2026-12-01 00:00":       "2026-12-01T00:00:00+01:00",
		"17:00":                  "2026-12-20T17:00:00+01:00",
		"9999-12-31":             "9999-12-31T23:59:59Z",
		"9999-12-31 23:00-05:00": "9999-12-31T23:59:59Z",
		"1d":                     "2026-12-19T01:30:00+01:00",
	})
}

func TestDeadline(t *testing.T) {
	requireTimes(t, parse.Deadline, now, map[string]string{
		"90m":              "2026-12-20T03:00:00+01:00",
		"in 2 days":        "2026-12-22T01:30:00+01:00",
		"-1h":              "2026-12-20T00:30:00+01:00",
		"15:30":            "2026-12-20T15:30:00+01:00",
		"01:30":            "2026-12-21T01:30:00+01:00",
		"20:00-05:00":      "2026-12-19T20:00:00-05:00",
		"tomorrow 8am":     "2026-12-21T08:00:00+01:00",
		"2027-03-01 15:30": "2027-03-01T15:30:00+01:00",
	})
	requireRefusals(t, parse.Deadline, map[string][]string{
		"add a time of day":   {"2027-03-01", "tomorrow"},
		"use a value such as": {"", "15", "later"},
	})
}

func TestTimesAsPeopleTypeThem(t *testing.T) {
	requireTimes(t, parse.Deadline, now, map[string]string{
		"9am tomorrow":           "2026-12-21T09:00:00+01:00",
		"9 A.M. on Tuesday":      "2026-12-22T09:00:00+01:00",
		"8am, mon":               "2026-12-21T08:00:00+01:00",
		"5:30 p.m.":              "2026-12-20T17:30:00+01:00",
		"tomorrow at noon":       "2026-12-21T12:00:00+01:00",
		"9am UTC tomorrow":       "2026-12-21T09:00:00Z",
		"9:00 pm tomorrow UTC":   "2026-12-21T21:00:00Z",
		"15:30 2027-03-01":       "2027-03-01T15:30:00+01:00",
		"09:00-1000":             "2026-12-20T09:00:00-10:00",
		"03:00 -05:00":           "2026-12-20T03:00:00-05:00",
		"2027-03-01 03:00-05:00": "2027-03-01T03:00:00-05:00",
	})
	requireTimes(t, parse.End, now, map[string]string{
		"3pm yesterday": "2026-12-19T15:00:00+01:00",
		"5 p.m.":        "2026-12-20T17:00:00+01:00",
	})
	for _, parser := range []timeParser{parse.Time, parse.End, parse.Deadline} {
		requireRefusals(t, parser, map[string][]string{
			"not a range": {
				"18:00-20:00", "9:00-11:00", "18:00 - 20:00", "18:00-20", "9am-5pm", "9-5pm", "9am to 5pm", "18:00-20:00 UTC",
				"18:00-20:00 tomorrow", "2027-03-01 18:00-20:00",
			},
			"weekday alone":       {"next monday 8am", "8am next monday"},
			"either end":          {"midnight", "friday midnight"},
			"use a value such as": {"9am tomorow", "9pm tonight", "monday 9am tuesday", "12-01"},
			"time zone":           {"9am PST tomorrow", "9am Europe/Paris"},
		})
	}
}

func TestDaysFollowTheCalendarAcrossDaylightSaving(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	noon := time.Date(2026, 3, 29, 12, 0, 0, 0, berlin) // this day has 23 hours
	requireTimes(t, parse.Time, noon, map[string]string{"1d": "2026-03-28T12:00:00+01:00", "24h": "2026-03-28T11:00:00+01:00"})
	requireTimes(t, parse.End, noon, map[string]string{"2026-03-29": "2026-03-30T00:00:00+02:00"})
	_, err = parse.Time("2026-03-29 02:30", noon)
	require.ErrorContains(t, err, "daylight saving time skips it")
}

func FuzzTime(f *testing.F) {
	for _, seed := range []string{"2026-12-01T03:00:00.25-05:00", "yesterday 3pm", "7d ago", "@0"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := parse.Time(text, now)
		if want, goErr := time.Parse(time.RFC3339, text); goErr == nil {
			require.NoError(t, err)
			require.True(t, want.Equal(got), "got %v", got)
		}
	})
}
