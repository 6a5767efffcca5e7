package when_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/when"
)

func TestParse(t *testing.T) {
	t.Parallel()
	berlin := time.FixedZone("CET", 3600)
	now := time.Date(2026, 12, 20, 1, 30, 0, 0, berlin)
	for text, want := range map[string]string{
		"7d": "2026-12-13T01:30:00+01:00", "24h": "2026-12-19T01:30:00+01:00", "90m": "2026-12-20T00:00:00+01:00",
		"1w2d12h": "2026-12-10T13:30:00+01:00", "1.5h": "2026-12-20T00:00:00+01:00", "2h ago": "2026-12-19T23:30:00+01:00", "0s": "2026-12-20T01:30:00+01:00",
		"2026-12-01": "2026-12-01T00:00:00+01:00", "2026-12-01 03:00": "2026-12-01T03:00:00+01:00", " 2026-12-01T03:00:05 ": "2026-12-01T03:00:05+01:00",
		"2026-12-01T03:00:00Z": "2026-12-01T03:00:00Z", "2026-12-01T03:00:00.25-05:00": "2026-12-01T03:00:00.25-05:00",
		"today": "2026-12-20T00:00:00+01:00", "Yesterday": "2026-12-19T00:00:00+01:00", "now": "2026-12-20T01:30:00+01:00",
	} {
		at, err := when.Parse(text, now)
		require.NoError(t, err, text)
		require.Equal(t, want, at.Format(time.RFC3339Nano), text)
	}
	for _, text := range []string{"", " ", "7", "-7d", "+7d", "7d-1h", "7d+1h", "d", "soon", "2026-13-01", "2026-12-01 25:00", "999999d", "1d1w", "03/04/2026", "\x1b[31m"} {
		_, err := when.Parse(text, now)
		require.ErrorContains(t, err, "is not a valid time", "%q", text)
	}
}

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"30d": 30 * 24 * time.Hour, "1w2d12h": 9*24*time.Hour + 12*time.Hour, "90m": 90 * time.Minute, "1.5h": 90 * time.Minute,
		"": 0, "0d": 0, "30": 0, "-1h": 0, "2d-1h": 0, "99999999d": 0, "9999w99999d": 0,
	} {
		got, ok := when.ParseDuration(text)
		require.Equal(t, want > 0, ok, "%q", text)
		if ok {
			require.Equal(t, want, got, "%q", text)
		}
	}
}

func TestText(t *testing.T) {
	for d, want := range map[time.Duration]string{
		2 * time.Hour: "2h", 90 * time.Minute: "1h30m", time.Minute: "1m", 90 * time.Second: "1m30s", 10 * time.Second: "10s",
		time.Hour + time.Second: "1h0m1s", 48 * time.Hour: "48h", 0: "0s",
	} {
		require.Equal(t, want, when.FormatDuration(d))
	}
}
