package cronexpr

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestValidExpressionsKeepTheirText(t *testing.T) {
	t.Parallel()
	for _, expression := range []string{
		"0 3 * * *", "30 0 3 * * *", "0 3 * * * *", "@daily", "@midnight", "0 3 ? * 1", "0 3 * * ?", "0 ? * * *",
		"0 0 3 * * ?", "0 0 3 ? * MON-FRI", "0 0 3 ? * 0-4", "0 0 3 ? * *", "0 0 3 ? * */2", "0 0 3 * * 1-5", "0 0/5 * * * ?",
		"*/60 * * * *", "0 */24 * * *", "0 0 1 */12 *", "*/45 * * * *", "50/20 * * * *", "0 3 */2 * *", "0 3 * * */2",
		"0 3 13 * 5", "0 3 1-31/2 * 1", "0 3 */1 * 1", "0 0 1 jan,JUL wed", "0 3 * * 1/2", "0 3 * * SUN-SUN", "00 03 * * *",
		"0 3 */2 * 1", "0 0 3 ? * 1-5",
	} {
		got, err := Normalize(strings.Fields(expression))
		assert.NoError(t, err, expression)
		assert.Equal(t, expression, strings.Join(got, " "))
	}
}

func TestSundayAsSeven(t *testing.T) {
	t.Parallel()
	for typed, want := range map[string]string{
		"7": "0", "1,7": "1,0", "5-7": "0,5,6", "0-7": "0,1,2,3,4,5,6", "1-7/2": "0,1,3,5", "2-7/2": "2,4,6", "sat-sun": "0,6", "7-7": "0",
	} {
		got, err := Normalize([]string{"0", "3", "*", "*", typed})
		if assert.NoError(t, err, typed) {
			assert.Equal(t, want, got[4], typed)
		}
	}
}

func TestRejectedExpressions(t *testing.T) {
	t.Parallel()
	suggestion := regexp.MustCompile(`use "([\d*][^"]*)"`)
	for expression, want := range map[string]string{
		"0 3 * * ? *":            `this is the AWS format, which ends with a year; use "0 3 * * *"`,
		"0 3 ? * 2 *":            `use "0 3 * * MON"`,
		"0/15 8-17 ? * 2-6 *":    `use "0/15 8-17 * * MON-FRI"`,
		"0 3 ? * 1,7 2027":       `use "0 3 * * SUN,SAT", which runs every year`,
		"0 3 L * ? *":            `in addition, "L" is not supported`,
		"cron(0 3 ? * 6 *)":      `use "0 3 * * FRI"`,
		"cron(0 3 * * *)":        "remove cron()",
		"rate(5 minutes)":        `use "@every 5m"`,
		"0 0 3 ? * 2 *":          `Quartz format, which ends with a year; use "0 0 3 * * MON"`,
		"0 0 3 * * ? *":          `use "0 0 3 * * *"`,
		"0 0 3 * * * *":          "a year field is not supported",
		"0 3 * * * 2027":         "a year field is not supported",
		"0 3 * * * root /bin/x":  `"root /bin/x" is not part of a schedule; use "0 3 * * *"`,
		"0 3 * * * monitor.sh":   `"monitor.sh" is not part of a schedule`,
		"0 3 * * 1 # weekly":     `use "0 3 * * 1"`,
		"0 3 * * * UTC":          `use "CRON_TZ=UTC 0 3 * * *"`,
		"*/90 * * * *":           `use "@every 90m"`,
		"*/90 * * * * *":         `use "@every 90s"`,
		"0 */36 * * *":           `use "@every 36h"`,
		"0 0 */45 * *":           `use "@every 45d"`,
		"0 0 * * 1/14":           `use "@every 14d"`,
		"0 0 1 */18 *":           "exceeds the range of the month",
		"0 0 */100,1-7 * MON":    "exceeds the range",
		"0 22-2 * * *":           "use 22-23,0-2",
		"0 22-4/2 * * *":         "use 22,0,2,4",
		"0 3 * * FRI-MON":        "use 5-6,0-1",
		"0 3 15W * *":            "L, W and #",
		"0 3 * * 5L":             "L, W and #",
		"0 0 3 ? * FRI#3":        "L, W and #",
		"H 3 * * *":              "Jenkins",
		"0 24 * * *":             `the hour must be 0 to 23, not "24"`,
		"0 3 * * 8":              "the day of the week must be 0 to 7 or SUN to SAT",
		"0 3 * * Monday":         `not "Monday"`,
		"0, 30 3 * * *":          "remove any spaces around commas",
		"*/0 * * * *":            "positive number",
		"0 3 * *":                "found 4",
		"@reboot":                "unknown shorthand",
		"@daily 03:00":           "nothing may follow @daily",
		"0 3 * * * /opt/nightly": "is not part of a schedule",
	} {
		_, err := Normalize(strings.Fields(expression))
		if !assert.ErrorContains(t, err, want, expression) {
			continue
		}
		for _, m := range suggestion.FindAllStringSubmatch(err.Error(), -1) {
			_, err := Normalize(strings.Fields(m[1]))
			assert.NoError(t, err, "the suggestion for %q", expression)
		}
	}
}

func TestNotes(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]string{
		"0 3 * * *": "", "@daily": "", "*/15 */6 * */3 *": "", "0 0 * * * *": "", "0 30 * * * *": "", "0 0 29 2 *": "",
		"0 0 28-31 * *": "", "0 3 ? * 1": "", "0 9-17/3 * * 1-5": "", "not valid": "",
		"*/45 * * * *":      `*/45 matches only 0,45 as the minute; for a fixed interval, use "@every 45m"`,
		"0 0 */14 * *":      "1,15,29",
		"0 3 1-7 * MON":     "either the day of the month (1-7) or the day of the week (MON)",
		"0 3 1-7 * */7":     "as in Kubernetes; crontab would require both",
		"0 0 3 ? * 2-6":     `runs on TUE-SAT, because day 1 is Monday; if it comes from Quartz, where day 1 is Sunday, use "0 0 3 ? * MON-FRI"`,
		"0 0 3 ? * 7":       `use "0 0 3 ? * SAT"`,
		"0 0 31 3,6,9,12 *": "never runs in June, September, because there is no day 31",
		"30 2 * * * *":      `to run at 02:30, use "30 2 * * *"`,
	} {
		notes := Notes(strings.Fields(expression))
		if want == "" {
			assert.Empty(t, notes, expression)
		} else if assert.Len(t, notes, 1, expression) {
			assert.Contains(t, notes[0], want)
		}
	}
}
