package cmdline

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func TestParseUntil(t *testing.T) {
	t.Parallel()
	zone := time.FixedZone("local", 3600)
	now := time.Date(2026, 2, 28, 15, 4, 5, 0, zone)
	for text, want := range map[string]string{
		"90m": "2026-02-28T16:34:05+01:00", "15:05": "2026-02-28T15:05:00+01:00", "15:04:06": "2026-02-28T15:04:06+01:00",
		"15:04": "2026-03-01T15:04:00+01:00", "0:30": "2026-03-01T00:30:00+01:00", "15:04Z": "2026-02-28T16:04:00+01:00",
		"2026-03-01 08:00": "2026-03-01T08:00:00+01:00", "2026-03-01T08:00": "2026-03-01T08:00:00+01:00",
		"2026-03-01T08:00:00Z": "2026-03-01T09:00:00+01:00", "2026-03-01T08:00+02:00": "2026-03-01T07:00:00+01:00",
	} {
		at, err := parseUntil(&cmdutil.Env{}, now, text)
		require.NoError(t, err, text)
		require.Equal(t, want, at.In(zone).Format(time.RFC3339), text)
	}
	for _, text := range []string{"", "soon", "25:00", "-1h", "0s", "2026-02-28 15:04", "2026-02-28T14:04:05Z"} {
		_, err := parseUntil(&cmdutil.Env{}, now, text)
		require.Error(t, err, text)
	}
}
