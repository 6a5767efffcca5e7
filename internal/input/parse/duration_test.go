package parse_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/input/parse"
)

const day = 24 * time.Hour

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"30s": 30 * time.Second, "1h30m": 90 * time.Minute, "1.5h": 90 * time.Minute, ".5s": time.Second / 2, "0": 0, "-1h": -time.Hour,
		"1d": day, "1.5d": 36 * time.Hour, "1w2d12h": 9*day + 12*time.Hour, "1d11h": 35 * time.Hour, "-2d": -2 * day, "+2d": 2 * day, "0d": 0,
		"15min": 15 * time.Minute, "1 hour 30 minutes": 90 * time.Minute, "2 Days": 2 * day, "30S": 30 * time.Second, "250 ms": time.Second / 4,
		"3m 04s": 184 * time.Second, " 10s\r\n": 10 * time.Second, "10\u00a0s": 10 * time.Second, "010s": 10 * time.Second,
		"PT30S": 30 * time.Second, "PT10M": 10 * time.Minute, "P1DT12H": 36 * time.Hour, "P2W": 14 * day,
	} {
		got, err := parse.Duration(text)
		require.NoError(t, err, "%q", text)
		require.Equal(t, want, got, "%q", text)
	}
}

func TestPositiveDurationExplainsRefusals(t *testing.T) {
	for want, texts := range map[string][]string{
		"add a unit, such as 30s or 30m": {"30", " 30 "},
		"must be greater than 0":         {"0", "0s", "0d", "-1h", "-2d", "-5", "0.0"},
		"minutes or months":              {"6M", "1h 5M"},
		"use days":                       {"6mo", "1y", "2 months", "P1M", "P1Y"},
		"without commas":                 {"1,5h", "1,000ms"},
		"less than 290 years":            {"99999999d", "9999w99999d", "9999999999999999999999s"},
		"expected a duration": {
			"", " ", "d", "soon", "1h30", "1 5m", "1:30", "2d-1h", "--1d", "1.2.3s", "1e3s", "5 m s", "1h,", "P", "PT", "P1T1H", "pm", "5x", "\x1b[31m",
		},
	} {
		for _, text := range texts {
			_, err := parse.PositiveDuration(text)
			require.ErrorContains(t, err, want, "%q", text)
		}
	}
}

// Released versions used time.ParseDuration, so everything that it accepts must keep its value.
func FuzzDuration(f *testing.F) {
	for _, seed := range []string{"1h30m", "-0.5µs", "1w2d", "P1DT2H", "2562047h47m16.854775807s", "1 day"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := parse.Duration(text)
		if want, goErr := time.ParseDuration(text); goErr == nil {
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		if err != nil {
			require.NotContains(t, err.Error(), "\n")
		}
		if got < 0 {
			require.Contains(t, text, "-", "the sum overflowed")
		}
	})
}

func TestFormatDuration(t *testing.T) {
	for d, want := range map[time.Duration]string{
		2 * time.Hour: "2h", 90 * time.Minute: "1h30m", time.Minute: "1m", 90 * time.Second: "1m30s", 10 * time.Second: "10s",
		time.Hour + time.Second: "1h0m1s", 48 * time.Hour: "48h", 0: "0s",
	} {
		require.Equal(t, want, parse.FormatDuration(d))
	}
}
