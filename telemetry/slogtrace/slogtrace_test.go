package slogtrace

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// newLogger returns a text logger that omits timestamps.
func newLogger(w io.Writer, level slog.Level) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}))
}

var (
	ctx  = context.Background()
	hold = recipes.HoldInfo{Engine: "etcd", Kind: recipes.KindMutex, Name: "jobs/daily", Owner: recipes.Owner{Program: "app", Host: "db-1", PID: 7}}
)

func holdWith(change func(h *recipes.HoldInfo)) recipes.HoldInfo {
	h := hold
	change(&h)
	return h
}

func TestLogsHolds(t *testing.T) {
	t.Parallel()
	const common = ` name=jobs/daily owner=app@db-1:7`
	for want, event := range map[string]func(t *recipes.Trace){
		`level=DEBUG msg="waiting for lock" engine=etcd kind=mutex` + common: func(t *recipes.Trace) { t.Waiting(ctx, hold) },
		`level=DEBUG msg="lock granted" engine=etcd kind=mutex` + common + ` token=4096 waited=1.23ms`: func(t *recipes.Trace) {
			t.Granted(ctx, holdWith(func(h *recipes.HoldInfo) { h.Token, h.Waited = 4096, 1234567 }))
		},
		`level=INFO msg="lock granted" engine=etcd kind=mutex` + common + ` waited=12.3s`: func(t *recipes.Trace) {
			t.Granted(ctx, holdWith(func(h *recipes.HoldInfo) { h.Waited = 12345 * time.Millisecond }))
		},
		`level=INFO msg="elected leader" engine=etcd kind=election` + common: func(t *recipes.Trace) {
			t.Granted(ctx, holdWith(func(h *recipes.HoldInfo) { h.Kind = recipes.KindElection }))
		},
		`level=DEBUG msg="item claimed" engine=etcd kind=queue name=jobs/daily item=7 owner=app@db-1:7 waited=1h30m0s`: func(t *recipes.Trace) {
			t.Granted(ctx, holdWith(func(h *recipes.HoldInfo) { h.Kind, h.Item, h.Waited = recipes.KindQueue, "7", 90*time.Minute }))
		},
		`level=DEBUG msg="lock not granted" engine=etcd kind=mutex` + common + ` error="lock \"x\" is held by another owner"`: func(t *recipes.Trace) {
			t.GaveUp(ctx, holdWith(func(h *recipes.HoldInfo) { h.Err = &recipes.HeldError{Name: "x"} }))
		},
		`level=INFO msg="lock not granted" engine=etcd kind=mutex` + common + ` waited=5s error="context deadline exceeded"`: func(t *recipes.Trace) {
			t.GaveUp(ctx, holdWith(func(h *recipes.HoldInfo) { h.Waited, h.Err = 5*time.Second, context.DeadlineExceeded }))
		},
		`level=WARN msg="lock not granted" engine=etcd kind=mutex` + common + ` error="access denied"`: func(t *recipes.Trace) {
			t.GaveUp(ctx, holdWith(func(h *recipes.HoldInfo) { h.Err = recipes.ErrDenied }))
		},
		`level=DEBUG msg="lock released" engine=etcd kind=mutex` + common + ` held=2s`: func(t *recipes.Trace) {
			t.Released(ctx, holdWith(func(h *recipes.HoldInfo) { h.Held = 2 * time.Second }))
		},
		`level=DEBUG msg="item returned to queue" engine=etcd kind=queue` + common: func(t *recipes.Trace) {
			t.Released(ctx, holdWith(func(h *recipes.HoldInfo) { h.Kind, h.Returned = recipes.KindQueue, true }))
		},
		`level=WARN msg="lock lost" engine=etcd kind=mutex` + common + ` held=2s reason=broken error="lock \"x\" lost: broken by unknown: said\nso"`: func(t *recipes.Trace) {
			t.Lost(ctx, holdWith(func(h *recipes.HoldInfo) {
				h.Held, h.Err = 2*time.Second, &recipes.LostError{Name: "x", Reason: recipes.LostBroken, Why: "said\nso"}
			}))
		},
		`level=INFO msg="lock lost" engine=etcd kind=mutex` + common + ` reason=closed error="lock \"x\" lost: the client was closed"`: func(t *recipes.Trace) {
			t.Lost(ctx, holdWith(func(h *recipes.HoldInfo) { h.Err = &recipes.LostError{Name: "x", Reason: recipes.LostClosed} }))
		},
	} {
		var out bytes.Buffer
		event(New(newLogger(&out, slog.LevelDebug), nil))
		require.Equal(t, want+"\n", out.String())
	}
}

func TestLogsTicks(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	trace := New(newLogger(&out, slog.LevelDebug), nil)
	tick := recipes.TickInfo{Engine: "etcd", Name: "reports", Tick: time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC), Attempt: 2, Token: 8192}
	require.Equal(t, ctx, trace.TickStarted(ctx, tick))
	tick.Took = time.Minute
	trace.TickEnded(ctx, tick)
	tick.Err = errors.New("no space")
	trace.TickEnded(ctx, tick)
	const common = ` engine=etcd name=reports tick=2026-03-01T03:00:00.000Z attempt=2 owner=unknown token=8192`
	require.Equal(t, `level=DEBUG msg="tick started"`+common+`
level=INFO msg="tick completed"`+common+` took=1m0s
level=WARN msg="tick failed"`+common+` took=1m0s error="no space"
`, out.String())
}

func TestLogsSessions(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	trace := New(newLogger(&out, slog.LevelDebug), nil)
	session := recipes.SessionInfo{Engine: "etcd", ID: "7a", TTL: 10 * time.Second}
	trace.SessionOpened(session)
	trace.SessionRenewed(session)
	trace.SessionEnded(session)
	session.Err = recipes.ErrUnavailable
	trace.SessionRenewed(session)
	session.Err = &recipes.LostError{Reason: recipes.LostExpired}
	trace.SessionEnded(session)
	trace.TTLChanged(recipes.TTLInfo{Engine: "etcd", Target: 5 * time.Second})
	trace.TTLChanged(recipes.TTLInfo{Engine: "etcd", Target: 20 * time.Second, Previous: 5 * time.Second})
	require.Equal(t, `level=INFO msg="session opened" engine=etcd session=7a ttl=10s
level=INFO msg="session closed" engine=etcd session=7a ttl=10s
level=WARN msg="session renewal failed" engine=etcd session=7a ttl=10s error="backend unavailable"
level=WARN msg="session lost" engine=etcd session=7a ttl=10s error="session lost: not renewed before the deadline"
level=INFO msg="target TTL changed" engine=etcd ttl=20s previous=5s
`, out.String())
}

func TestFrequentEventsAreLoggedOnlyWithAll(t *testing.T) {
	t.Parallel()
	run := func(opts *Options) []string {
		var out bytes.Buffer
		trace := New(newLogger(&out, slog.LevelDebug), opts)
		for range 3 {
			trace.Requested(ctx, recipes.RequestInfo{Engine: "zookeeper", Op: "enter", Took: 3 * time.Millisecond})
			trace.Decided(ctx, recipes.DecisionInfo{Engine: "zookeeper", Name: "api", Tokens: 1, OK: true})
			trace.Decided(ctx, recipes.DecisionInfo{Engine: "zookeeper", Name: "api", Key: "ann", Tokens: 1, Degraded: true})
		}
		trace.Requested(ctx, recipes.RequestInfo{Engine: "zookeeper", Op: "enter", Took: time.Second})
		trace.Requested(ctx, recipes.RequestInfo{Engine: "zookeeper", Op: "enter", Took: time.Millisecond, Err: recipes.ErrUnavailable})
		return strings.Split(strings.TrimSpace(out.String()), "\n")
	}
	require.Equal(t, []string{
		`level=WARN msg="backend unreachable, rate limiter deciding locally" engine=zookeeper name=api key=ann tokens=1 ok=false`,
		`level=WARN msg="slow request" engine=zookeeper op=enter took=1s`,
		`level=DEBUG msg="request failed" engine=zookeeper op=enter took=1ms error="backend unavailable"`,
	}, run(nil))
	require.Len(t, run(&Options{Slow: time.Minute}), 2)
	require.Len(t, run(&Options{All: true}), 11)
}

func TestUserTextCannotEscapeItsAttribute(t *testing.T) {
	t.Parallel()
	const name = "a\" level=ERROR\nmsg=\x1b[31m\xff"
	var out bytes.Buffer
	h := holdWith(func(h *recipes.HoldInfo) { h.Name, h.Err = name, errors.New(name) })
	New(newLogger(&out, slog.LevelDebug), nil).GaveUp(ctx, h)
	require.Equal(t, 1, strings.Count(out.String(), "\n"))
	out.Reset()
	New(slog.New(slog.NewJSONHandler(&out, nil)), nil).GaveUp(ctx, h)
	var record struct{ Level, Msg, Name, Error string }
	require.NoError(t, json.Unmarshal(out.Bytes(), &record))
	require.Equal(t, "WARN", record.Level)
	require.Equal(t, "lock not granted", record.Msg)
	require.Equal(t, strings.ToValidUTF8(name, "\uFFFD"), record.Name)
}

func TestHotPathDoesNotAllocate(t *testing.T) {
	trace := New(newLogger(io.Discard, slog.LevelInfo), nil)
	require.Zero(t, testing.AllocsPerRun(100, func() { emitHotPath(trace) }))
}

func emitHotPath(trace *recipes.Trace) {
	trace.Waiting(ctx, hold)
	trace.Granted(ctx, hold)
	trace.Released(ctx, hold)
	trace.Requested(ctx, recipes.RequestInfo{Engine: "etcd", Op: "enter"})
	trace.Decided(ctx, recipes.DecisionInfo{Engine: "etcd", Name: "api", OK: true})
}

func BenchmarkTrace(b *testing.B) {
	for name, level := range map[string]slog.Level{"info": slog.LevelInfo, "debug": slog.LevelDebug} {
		b.Run(name, func(b *testing.B) {
			trace := New(newLogger(io.Discard, level), nil)
			b.ReportAllocs()
			for b.Loop() {
				emitHotPath(trace)
			}
		})
	}
}
