package check_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/chaos/internal/history"
)

// parseHistory parses a history with one event per line. Underscores in id and err stand for spaces.
//
//	milliseconds process op type kind name [token=… n=… id=… ids=… value=… err=… via=… since=… until=…]
func parseHistory(t *testing.T, text string) []history.Event {
	t.Helper()
	var events []history.Event
	for line := range strings.Lines(strings.TrimSpace(text)) {
		f := strings.Fields(line)
		if len(f) == 0 {
			continue
		}
		e := history.Event{T: parseMillis(t, f[0]), Proc: f[1], Op: int64(parseNumber(t, f[2])), Type: history.EventType(f[3])}
		for _, field := range f[4:] {
			name, value, ok := strings.Cut(field, "=")
			switch {
			case !ok && e.Kind == "":
				e.Kind = name
			case !ok:
				e.Name = name
			case name == "token":
				e.Token = uint64(parseNumber(t, value))
			case name == "build":
				e.Build = uint64(parseNumber(t, value))
			case name == "newer":
				e.Newer = uint64(parseNumber(t, value))
			case name == "reused":
				e.Reused = value == "true"
			case name == "ttl":
				e.TTL = parseMillis(t, value)
			case name == "step":
				e.Step = parseMillis(t, value)
			case name == "n":
				e.N = parseNumber(t, value)
			case name == "value":
				e.Value = int64(parseNumber(t, value))
			case name == "id":
				e.ID = strings.ReplaceAll(value, "_", " ")
			case name == "ids":
				e.IDs = strings.Split(value, ",")
			case name == "err":
				e.Err = strings.ReplaceAll(value, "_", " ")
			case name == "abandoned":
				e.Abandoned = value == "true"
			case name == "keyed":
				e.Keyed = value == "true"
			case name == "via":
				e.Via = value
			case name == "until":
				e.Until = parseMillis(t, value)
			case name == "since":
				e.Since = parseMillis(t, value)
			}
		}
		events = append(events, e)
	}
	return events
}

func parseMillis(t *testing.T, text string) time.Duration {
	return time.Duration(parseNumber(t, text)) * time.Millisecond
}

func parseNumber(t *testing.T, text string) int {
	t.Helper()
	n, err := strconv.Atoi(text)
	require.NoError(t, err)
	return n
}

// failedChecks returns the names of the checks that find violations in a history, in order and without repeats.
func failedChecks(t *testing.T, text string) []string {
	t.Helper()
	return failedChecksOn(t, false, text)
}

// failedChecksOn is like failedChecks, but also sets Options.JointTokens.
func failedChecksOn(t *testing.T, jointTokens bool, text string) []string {
	t.Helper()
	return failedChecksWith(t, check.Options{JointTokens: jointTokens}, text)
}

func failedChecksWith(t *testing.T, o check.Options, text string) []string {
	t.Helper()
	o.Limit, o.RoundSize, o.TTL, o.Rate, o.Burst = 3, 2, 3*time.Second, 100, 3
	result := check.Run(parseHistory(t, text), o)
	names := []string{}
	for _, v := range result.Violations {
		if len(names) == 0 || names[len(names)-1] != v.Check {
			names = append(names, v.Check)
		}
	}
	return names
}

// A historyTest is a history and the checks that must fail on it.
type historyTest struct {
	want    []string
	history string
}

func runHistoryTests(t *testing.T, tests map[string]historyTest) {
	t.Helper()
	for name, c := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			want := c.want
			if want == nil {
				want = []string{}
			}
			require.Equal(t, want, failedChecks(t, c.history))
		})
	}
}
