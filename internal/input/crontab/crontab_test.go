package crontab

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func only(t *testing.T, text string) Entry {
	t.Helper()
	f := Parse(text, false)
	require.Empty(t, f.Problems, text)
	require.Len(t, f.Entries, 1, text)
	return f.Entries[0]
}

func TestEntries(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"\ufeff# note\r\n\r\n 0\t3 * * *  a  b \r\n": "0 3 * * *|a  b|",
		"0 3 * January monday-FRI a":                 "0 3 * Jan mon-FRI|a|",
		"0 3 * * 5-7 a # b":                          "0 3 * * 0,5,6|a # b|",
		"0 3 31 2 1 A=1 a":                           "0 3 31 2 1|A=1 a|",
		"-@DAILY -n a":                               "@daily|a|",
		"@every 30s a":                               "@every 30s|a|",
		`@daily date +\%F \;%x%%y\%`:                 `@daily|date +%F \;|x` + "\n\ny%\n",
		"# lockctl: name=x\n#@daily old\n\n@daily a": "@daily|a|",
		"~/20 2~4 ~ * * a":                           "12-59/20 4 9 * *|a|", // must never change, or versions would disagree
	} {
		e := only(t, text)
		assert.Equal(t, want, e.Schedule+"|"+e.Command+"|"+e.Input)
		assert.NotEqual(t, "x", e.Name)
	}
}

func TestVariablesApplyToLaterLines(t *testing.T) {
	t.Parallel()
	f := Parse("A = a b \nB=' x '\n\"C\"=\"\"\n@daily web one\nA=c=d\n@daily db two\nD=1", true)
	require.Empty(t, f.Problems)
	require.Equal(t, map[string]string{"A": "a b", "B": " x ", "C": ""}, maps.Collect(f.Entries[0].Env.All()))
	require.Equal(t, map[string]string{"A": "c=d", "B": " x ", "C": ""}, maps.Collect(f.Entries[1].Env.All()))
	require.Equal(t, "db two", f.Entries[1].User+" "+f.Entries[1].Command)
}

// problems maps crontabs with a user column to their one problem, as "LINE WARNING TEXT".
var problems = map[string]string{
	"@reboot u a":                     "1 false @reboot",
	"\nMAILTO=ops":                    "2 false MAILTO",
	"CRON_WITHIN=60":                  "1 false CRON_WITHIN",
	"@daily u a\n@hourly u a":         "2 false line 1 has the same command",
	"RANDOM_DELAY=5":                  "1 true RANDOM_DELAY",
	"PATH=$PATH:/x":                   "1 true .*not expanded",
	"A=1 # one":                       "1 true .*comment",
	"0 0 31 2 * u a":                  "1 true .*never",
	"@daily u date +%F":               "1 true .*percent",
	`@daily u find -exec rm {} \\;`:   "1 false .*one backslash",
	"@daily u nohup a >log 2>&1 &":    "1 false .*background",
	"@daily u (a &) # start":          "1 false .*background",
	"@daily u a & echo $! >pid":       "1 false .*background",
	"0 3 */2 * 1 u a":                 "1 false cron combines",
	"0 0 3 * * * u a":                 "1 false .*another time field",
	"0 0 3 * * MON u a":               "1 false .*another time field",
	"0 3 * * u a b":                   "1 false the day of the week",
	"0 3 * * monkey u a":              "1 false the day of the week",
	"9~1 3 * * * u a":                 "1 false the minute",
	"0 3 *":                           "1 false expected five",
	"@daily /bin/a b":                 "1 false expected a user",
	"@daily backup --all":             "1 false expected a user",
	"@daily u":                        "1 false expected a user",
	"export A=1":                      "1 false expected a schedule",
	"A='b":                            "1 false .*quote",
	"CRON_TZ=Mars":                    "1 false CRON_TZ",
	"TZ=UTC 0 3 * * * u a":            "1 false put TZ",
	"# a\r@daily u a":                 "1 false .*carriage",
	"\xff\xfe@\x00":                   "0 false .*UTF-16",
	"# lockctl: name=x\n\n@daily u a": "1 false .*directly above",
	"@daily u a # lockctl: name=x":    "1 false .*own line",
	"# lockctl: name=\n@daily u a":    "2 false .*one name",

	"# lockctl: name=x\n@daily u a\n#lockctl name=x\n@daily u b": "4 false .*line 2",
	"# lockctl: name=x\n#@daily u a\n@daily u a":                 "3 true .*commented-out",
	"@daily u a\nCRON_TZ=UTC":                                    "2 true CRON_TZ has no effect",
}

func TestProblems(t *testing.T) {
	t.Parallel()
	for text, want := range problems {
		if got := Parse(text, true).Problems; assert.Len(t, got, 1, text) {
			assert.Regexp(t, "^"+want, fmt.Sprintf("%d %v %s", got[0].Line, got[0].Warning, got[0].Text))
		}
	}
}

func TestCommandsThatStayInTheForeground(t *testing.T) {
	t.Parallel()
	for _, command := range []string{
		"a && b", "a >log 2>&1", "a &>log", "a |& b", "a <&-", `curl 'x?a&b' "y?\"&b" z?a\&b`, "a # R & D", "a & b & wait", "setsid a &",
	} {
		only(t, "@daily "+command)
	}
}

func TestDigests(t *testing.T) {
	t.Parallel()
	variables, all := Parse("APP=shop\n@daily a\n@daily b", false).Digests()
	for text, want := range map[string][2]bool{
		"# note\r\nAPP = 'shop'\r\n@hourly b\r\n@daily a\r\n": {true, true},
		"APP=blog\n@daily a\n@daily b":                        {false, false},
		"APP=shop\n@daily a\n@daily c":                        {true, false},
	} {
		v, a := Parse(text, false).Digests()
		require.Equal(t, want, [2]bool{v == variables, a == all}, text)
	}
}

// TestDerivedNames pins the names, which all versions must agree on.
func TestDerivedNames(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"/usr/bin/backup --password secret":                "backup-d0e6e84e",
		"cd /srv && php artisan schedule:run":              "artisan-4478e725",
		"test -x /bin/a || { KEY=secret nice ./sync.sh; }": "sync.sh-58e4fb39",
		"[ -x /bin/a ] && a":                               "a-bdad6185",
		"KEY='very secret words' a":                        "job-bf0606ff",
		"curl https://u:secret@example.com/secret":         "curl-0c79162c",
	} {
		assert.Equal(t, want, only(t, "@daily "+command).Name)
		assert.Equal(t, want, only(t, "PATH=/bin\n5 4 * * *\t"+command+" \r\n").Name)
	}
}

func TestRepeatedCommandsKeepTheirNames(t *testing.T) {
	t.Parallel()
	before := Parse("0 9 * * 1-5 a\n0 12 * * 6 a", false).Entries
	after := Parse("30 7 * * 6 a\n0 10 * * 1-5 a", false).Entries
	require.Equal(t, before[0].Name+"-2", before[1].Name)
	require.Equal(t, []string{before[0].Name, before[1].Name}, []string{after[1].Name, after[0].Name})

	before = Parse("DB=x\n0 1 * * * a\nDB=y\n0 2 * * * a", false).Entries
	after = Parse("DB=y\n0 2 * * * a\nDB=x\n0 3 * * * a", false).Entries
	require.Equal(t, before[0].Name, after[1].Name)
}

func FuzzParse(f *testing.F) {
	f.Add("A='b'\n# lockctl: name=x rotate\n~ 1~5/2 * jan Sunday a%b\n@daily a\n@hourly a", false)
	for text := range problems {
		f.Add(text, true)
	}
	f.Fuzz(func(t *testing.T, text string, userColumn bool) {
		file := Parse(text, userColumn)
		accounted, names, valid := map[int]bool{}, map[string]bool{}, true
		for _, p := range file.Problems {
			accounted[p.Line], valid = true, valid && p.Warning
		}
		if !valid || len(text) > MaxSize/2 {
			return
		}
		require.Equal(t, file, Parse(strings.ReplaceAll(text, "\n", "\r\n"), userColumn))
		for _, e := range file.Entries {
			require.False(t, names[e.Name])
			require.NotEmpty(t, e.Command)
			require.Equal(t, userColumn, e.User != "")
			accounted[e.Line], names[e.Name] = true, true
		}
		for i, line := range strings.Split(text, "\n") {
			require.True(t, accounted[i+1] || strings.IndexAny(line, "0123456789*@~") != 0, "line %d was dropped", i+1)
		}
	})
}
