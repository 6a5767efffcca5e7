package job

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// logged returns the attributes that slog writes for value.
func logged(value any) string {
	var b bytes.Buffer
	slog.New(slog.NewTextHandler(&b, &slog.HandlerOptions{ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && a.Key != "job" {
			return slog.Attr{}
		}
		return a
	}})).Info("", "job", value)
	return b.String()
}

// Text from other processes must not be able to forge a log line.
func TestStringAndLogValueEscapeUntrustedText(t *testing.T) {
	t.Parallel()
	tick := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	by := recipes.Owner{Program: "p\x1b[2J", Host: "h"}
	a := Attempt{Tick: tick, Attempt: 2, By: by, Started: tick, Ended: tick.Add(1500 * time.Millisecond), Outcome: Failed, Error: "no\ndisk\xff"}
	running := Attempt{Tick: tick, Attempt: 1, By: by, Started: tick.Add(time.Second)}
	state := State{Schedule: "@daily", Last: &a, Next: tick.Add(time.Hour), Holder: &recipes.Entry{Owner: by}}
	for _, c := range []struct {
		value        any
		text, logged string
	}{
		{
			Event{Kind: Ended, Name: "x", Attempt: a, Again: true, Err: errors.New("no\ndisk")},
			`job "x": tick 2026-03-01T03:00:00Z failed: no\ndisk; will retry`,
			`job.event=failed job.name=x job.tick=2026-03-01T03:00:00.000Z job.attempt=2 job.by=p\x1b[2J@h job.again=true job.error=no\ndisk`,
		},
		{
			Event{Kind: Overrun, Name: "x", Attempt: running, Next: tick.Add(time.Minute)},
			`job "x": tick 2026-03-01T03:00:00Z has been running since 2026-03-01T03:00:01Z and is blocking the next tick, 2026-03-01T03:01:00Z`,
			`job.event=overrun job.name=x job.tick=2026-03-01T03:00:00.000Z job.attempt=1 job.by=p\x1b[2J@h job.next=2026-03-01T03:01:00.000Z`,
		},
		{
			Event{Kind: Asked, Name: "x", Request: recipes.Request{By: by, Why: "a\u202eb"}},
			`p\x1b[2J@h requested release of job "x": a\u202eb`,
			`job.event=asked job.name=x job.by=p\x1b[2J@h job.reason=a\u202eb`,
		},
		{
			a,
			`tick 2026-03-01T03:00:00Z, attempt 2, by p\x1b[2J@h: failed after 1.5s: no\ndisk\xff`,
			`job.tick=2026-03-01T03:00:00.000Z job.attempt=2 job.by=p\x1b[2J@h job.started=2026-03-01T03:00:00.000Z job.outcome=failed job.error=no\ndisk\xff`,
		},
		{
			state,
			`tick 2026-03-01T03:00:00Z failed, next tick 2026-03-01T04:00:00Z`,
			`job.schedule=@daily job.running=false job.waiting=0 job.next=2026-03-01T04:00:00.000Z job.last.tick=2026-03-01T03:00:00.000Z job.last.attempt=2 ` +
				`job.last.by=p\x1b[2J@h job.last.started=2026-03-01T03:00:00.000Z job.last.outcome=failed job.last.error=no\ndisk\xff job.holder=p\x1b[2J@h`,
		},
	} {
		require.Equal(t, c.text, fmt.Sprint(c.value))
		require.Equal(t, c.logged+"\n", logged(c.value))
	}
	for kind := Holding; kind <= ScheduleMatches; kind++ {
		require.NotContains(t, Event{Kind: kind, Name: "x", Err: errors.New("gone")}.String(), "EventKind", "%d", kind)
	}
}
