package human

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestClip(t *testing.T) {
	t.Parallel()
	require.Equal(t, "", Clip("", 3))
	require.Equal(t, "äöü", Clip("äöü", 3))
	require.Equal(t, "äö…", Clip("äöüx", 3))
	require.Len(t, []rune(Clip(strings.Repeat("é", 500), 80)), 80)
}

func TestDuration(t *testing.T) {
	t.Parallel()
	for d, want := range map[time.Duration]string{
		-time.Second:             "0.00 ms",
		4217 * time.Microsecond:  "4.21 ms",
		999999 * time.Nanosecond: "0.99 ms",
		12345 * time.Microsecond: "12.3 ms",
		850 * time.Millisecond:   "850 ms",
		9999 * time.Millisecond:  "9.99 s",
		59999 * time.Millisecond: "59.9 s",
		184 * time.Second:        "3m 04s",
		125 * time.Minute:        "2h 05m",
		76 * time.Hour:           "3d 04h",
	} {
		require.Equal(t, want, Duration(d), d)
	}
}

func TestTimestamp(t *testing.T) {
	t.Parallel()
	require.Equal(t, "1 Mar 12:00:00", Timestamp(time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)))
	require.Equal(t, "unknown", Timestamp(time.Time{}))
}

func TestPlural(t *testing.T) {
	t.Parallel()
	require.Equal(t, "0 objects", Plural(0, "object", "objects"))
	require.Equal(t, "1 object", Plural(1, "object", "objects"))
}

func TestNumber(t *testing.T) {
	for n, want := range map[float64]string{0: "0", 0.26: "0.3", 42.4: "42", 9999: "9999", 12345: "12.3 k", 1.5e7: "15.0 M"} {
		require.Equal(t, want, Number(n))
	}
}

func TestHoldOutcomeDistinguishesBrokenHoldersFromRemovedWaiters(t *testing.T) {
	t.Parallel()
	now := recipes.Moment{At: time.Now()}
	h := recipes.HoldRecord{ID: "s-1", Session: "s", Ended: now, End: recipes.EndBroken, By: recipes.Owner{Program: "ann"}, Reason: "why"}
	require.Equal(t, "removed from the wait queue by ann: why", HoldOutcome(h))
	lease := h
	lease.ID = lease.Session
	require.Equal(t, "broken by ann: why", HoldOutcome(lease), "a lease store has no waiters")
	h.Granted = now
	require.Equal(t, "broken by ann: why", HoldOutcome(h))
}
