package parse

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWeekdays(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC) // a Wednesday
	for text, want := range map[string][2]string{       // the latest and the next occurrence
		"monday 08:00":  {"03-02 08:00", "03-09 08:00"},
		"Mon, 8am":      {"03-02 08:00", "03-09 08:00"},
		"wed 11:00":     {"03-04 11:00", "03-11 11:00"},
		"wed 13:00":     {"02-25 13:00", "03-04 13:00"},
		"thurs 5pm":     {"02-26 17:00", "03-05 17:00"},
		"sat 00:00 utc": {"02-28 00:00", "03-07 00:00"},
		"SUNDAY 23:59":  {"03-01 23:59", "03-08 23:59"},
	} {
		latest, err := Time(text, now)
		require.NoError(t, err, text)
		next, err := Deadline(text, now)
		require.NoError(t, err, text)
		require.Equal(t, want, [2]string{latest.Format("01-02 15:04"), next.Format("01-02 15:04")}, text)
	}
	for _, text := range []string{"monday", "next monday 08:00", "mond 08:00"} {
		_, err := Deadline(text, now)
		require.Error(t, err, text)
	}
}
