package output

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

func TestAge(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for d, want := range map[time.Duration]string{
		-time.Second: "0s", 59 * time.Second: "59s", 61 * time.Second: "1m01s",
		90 * time.Minute: "1h30m", 50 * time.Hour: "2d02h",
	} {
		require.Equal(t, want, Age(now.Add(-d), now))
	}
	require.Equal(t, "unknown", Age(time.Time{}, now))
}

func TestEscapeJSON(t *testing.T) {
	t.Parallel()
	require.Equal(t, `{"a":"\u009b\u202e\udb40\udc41日"}`+"\n", string(escapeJSON([]byte("{\"a\":\"\u009b\u202e\U000e0041日\"}\n"))))
}

func TestOwnersTruncatesLongLists(t *testing.T) {
	t.Parallel()
	var entries []recipes.Entry
	for i, want := range []string{
		"p@h:1", "p@h:1 and p@h:2", "p@h:1, p@h:2 and p@h:3", "p@h:1, p@h:2, p@h:3 and 1 other", "p@h:1, p@h:2, p@h:3 and 2 others",
	} {
		entries = append(entries, recipes.Entry{Kind: recipes.KindLock, Owner: recipes.Owner{Program: "p", Host: "h", PID: i + 1}})
		require.Equal(t, want, Owners(entries))
	}
}

func TestLeasedText(t *testing.T) {
	t.Parallel()
	require.Equal(t, "0", leasedText(ratelimit.State{}))
	require.Equal(t, "73 (2 processes)", leasedText(ratelimit.State{Processes: []ratelimit.Process{{Out: 70}, {Out: 3}}}))
}

// lockWithWaiters returns a lock with one holder and the given number of waiters.
func lockWithWaiters(name string, waiters int, since time.Time) recipes.Object {
	lock := recipes.Object{Kind: recipes.KindMutex, Name: name, HeldSince: since, Holding: 1}
	for i := range waiters + 1 {
		lock.Entries = append(lock.Entries, recipes.Entry{
			ID: fmt.Sprint(i), Kind: "mutex", Token: uint64(i + 1), Owner: recipes.Owner{Program: "p", Host: "h", PID: i},
		})
	}
	return lock
}

func newTestScreen(t *testing.T) *screen {
	t.Helper()
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = null.Close() })
	b, err := backend.Parse("etcd://h")
	require.NoError(t, err)
	return newScreen(&cmdutil.Env{Stdout: null}, &backend.Conn{Backend: b})
}

func TestScreenFitsTheTerminal(t *testing.T) {
	t.Parallel()
	s := newTestScreen(t)
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	require.Contains(t, s.lines(now, 80, 24)[0], "connecting")
	for i := range 40 {
		require.NoError(t, s.Change(recipes.Change{Kind: recipes.ObjectChanged, Object: lockWithWaiters(fmt.Sprintf("n%02d", i), i, now)}))
	}
	require.NoError(t, s.Change(recipes.Change{Kind: recipes.WatchSynced}))
	for _, height := range []int{4, 10, 24, 100} {
		lines := s.lines(now, 30, height)
		require.LessOrEqual(t, len(lines), height)
		for _, line := range lines {
			require.LessOrEqual(t, termtext.Width(line), 30)
		}
	}
	lines := s.lines(now, 80, 10)
	require.Equal(t, "etcd://h  12:00:00 UTC  40 objects  live", lines[0])
	require.Equal(t, "… and 34 more; use a longer prefix to see them", lines[len(lines)-1])

	require.NoError(t, s.Change(recipes.Change{Kind: recipes.WatchLost, Err: errors.New("gone\x1b")}))
	require.Contains(t, s.lines(now, 80, 10)[0], `UNREACHABLE, retrying: gone\x1b`)
	require.NoError(t, s.Change(recipes.Change{Kind: recipes.ObjectChanged, Object: recipes.Object{Kind: recipes.KindMutex, Name: "n00"}}))
	require.Contains(t, s.lines(now, 80, 10)[0], "39 objects")
}

func TestWriteJobText(t *testing.T) {
	t.Parallel()
	tick := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	attempt := job.Attempt{
		Tick: tick, Attempt: 2, By: recipes.Owner{Program: "p\x1b[2J", Host: "h"}, Started: tick, Ended: tick.Add(1500 * time.Millisecond),
		Outcome: job.Failed, Error: "no\ndisk",
	}
	var b strings.Builder
	require.NoError(t, writeJobText(&b, "n\x1b", job.State{Schedule: "@every 1h0m0s", Current: &attempt, Last: &attempt, Next: tick.Add(time.Hour)}, tick))
	require.Equal(t, `job        n\x1b
schedule   @every 1h0m0s
completed  none
last       tick 2026-03-01T03:00:00Z, attempt 2, by p\x1b[2J@h: failed after 1.5s: no\ndisk
running    no; tick 2026-03-01T03:00:00Z is unfinished after attempt 2 by p\x1b[2J@h
next       2026-03-01T04:00:00Z
holder     none
`, b.String())
}

func TestStatsSummaryOmitsZeroCounts(t *testing.T) {
	t.Parallel()
	require.Equal(t, "2 holds, 1 lost when a session ended", statsSummary(record.Stats{Holds: 2, Expired: 1}))
}
