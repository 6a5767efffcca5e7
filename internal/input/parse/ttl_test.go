package parse_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/input/parse"
)

func TestTTLRange(t *testing.T) {
	for text, want := range map[string]parse.TTL{
		"15s":               {Min: 15 * time.Second},
		"5s..60s":           {Min: 5 * time.Second, Max: time.Minute},
		" 1.5s .. 2 min ":   {Min: 1500 * time.Millisecond, Max: 2 * time.Minute},
		"PT5S..1 hour 1min": {Min: 5 * time.Second, Max: 61 * time.Minute},
		"60s..1m":           {Min: time.Minute},
	} {
		got, err := parse.TTLRange(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
		again, err := parse.TTLRange(got.String())
		require.NoError(t, err, text)
		require.Equal(t, want, again, text)
	}
	for text, want := range map[string]string{
		"10":         "add a unit",
		"5..60s":     "the lower end of the range: add a unit",
		"5s..60":     "the upper end of the range: add a unit",
		"0s..1s":     "the lower end of the range",
		"1s..2s..3s": "the upper end of the range",
		"60s..5s":    "the shorter TTL must come first: 5s..1m",
		"5s..":       "needs both ends",
		"..5s":       "needs both ends",
		"5s...60s":   "exactly two dots",
		"5s-60s":     "two dots",
		"5s.60s":     "two dots",
		"5-60s":      "two dots",
		"5s…60s":     "two dots",
		"5s to 60s":  "two dots",
	} {
		_, err := parse.TTLRange(text)
		require.ErrorContains(t, err, want, text)
	}
}

func TestTTLDefaultYieldsToOptions(t *testing.T) {
	for options, want := range map[parse.TTL]parse.TTL{{}: {Min: 5, Max: 60}, {Min: 10}: {Min: 10}, {Max: 30}: {Min: 5, Max: 30}, {Min: 1, Max: 2}: {Min: 1, Max: 2}} {
		parse.TTL{Min: 5, Max: 60}.Default(&options.Min, &options.Max)
		require.Equal(t, want, options)
	}
}
