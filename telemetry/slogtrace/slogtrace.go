// Package slogtrace writes what a client does to a log/slog.Logger: who got which lock and for how long, what was
// lost and why, and where the service is slow.
//
//	options.Client.Trace = slogtrace.New(slog.Default(), nil)
//
// The levels are made for programs that log from slog.LevelInfo on. A lock that was taken and released quickly leaves
// nothing there:
//
//   - Warn: a hold or a session was lost, a call got no hold because something is wrong, a renewal or a tick's work
//     has failed, a request has taken Options.Slow, a limiter decides without the service.
//   - Info: elections and jobs begin and end to lead, a call has waited for Options.Slow, a tick's work has ended,
//     a session began or ended.
//   - Debug: every wait and hold, and requests that failed, whose callers get an error.
//
// Texts of users are attributes and never part of a message. The attributes are engine, kind, name, item, owner, token,
// waited, held, took, reason and error, as far as an event has them. Durations are texts such as "1.25s".
// The owner is written as errors and the console show it, so that one finds who was in the way.
package slogtrace

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/telemetry/internal/terms"
)

const (
	defaultSlow = time.Second
	// degradedPause is the least time between two records of limiters that decide without the service: they may
	// do so thousands of times a second.
	degradedPause = 10 * time.Second
)

// Options say what is logged. A nil *Options means all defaults.
type Options struct {
	// Slow is how long a request takes that is worth a warning, and how long a call waits for a lock before that is
	// worth a record of level Info. Defaults to 1 s.
	Slow time.Duration
	// All logs each request, renewal and decision of a limiter too, at level Debug. Those can be thousands a
	// second.
	All bool
}

// New makes a trace that writes to the logger, or to slog.Default() if that is nil. Several clients can have it.
// The logger gets the context of each call, for handlers that look for values there.
func New(logger *slog.Logger, opts *Options) *recipes.Trace {
	if logger == nil {
		logger = slog.Default()
	}
	l := &log{to: logger, start: time.Now()}
	if opts != nil {
		l.opts = *opts
	}
	if l.opts.Slow <= 0 {
		l.opts.Slow = defaultSlow
	}
	return &recipes.Trace{
		Waiting: l.waiting, Granted: l.granted, GaveUp: l.gaveUp, Released: l.released, Lost: l.lost,
		TickStarted: l.tickStarted, TickEnded: l.tickEnded, Decided: l.decided,
		SessionOpened: l.sessionOpened, SessionRenewed: l.sessionRenewed, SessionEnded: l.sessionEnded,
		Requested: l.requested,
	}
}

type log struct {
	to     *slog.Logger
	opts   Options
	owners terms.Owners

	start    time.Time
	degraded atomic.Int64 // when a limiter's decision may be logged again, counted from start
}

func (l *log) requested(ctx context.Context, r recipes.RequestInfo) {
	level, message := slog.LevelDebug, "request failed"
	switch {
	case r.Err != nil:
	case r.Took >= l.opts.Slow:
		level, message = slog.LevelWarn, "slow request"
	case l.opts.All:
		message = "request"
	default:
		return
	}
	if !l.to.Enabled(ctx, level) {
		return
	}
	var a attributes
	a.text("engine", r.Engine)
	a.text("op", r.Op)
	a.text("name", r.Name)
	a.duration("took", r.Took)
	a.error(r.Err)
	l.to.LogAttrs(ctx, level, message, a.list()...)
}

func (l *log) decided(ctx context.Context, d recipes.DecisionInfo) {
	level, message := slog.LevelDebug, "rate limit decision"
	switch {
	case d.Degraded && l.mayWarn():
		level, message = slog.LevelWarn, "backend unreachable, rate limiter deciding locally"
	case !l.opts.All:
		return
	}
	if !l.to.Enabled(ctx, level) {
		return
	}
	var a attributes
	a.text("engine", d.Engine)
	a.text("name", d.Name)
	a.text("key", d.Key)
	a.add(slog.Int64("tokens", d.Tokens))
	a.add(slog.Bool("ok", d.OK))
	a.duration("waited", d.Waited)
	a.error(d.Err)
	l.to.LogAttrs(ctx, level, message, a.list()...)
}

// mayWarn reports whether it is time for another record of a limiter without the service.
func (l *log) mayWarn() bool {
	now, next := int64(time.Since(l.start)), l.degraded.Load()
	return now >= next && l.degraded.CompareAndSwap(next, now+int64(degradedPause))
}

func (l *log) sessionOpened(s recipes.SessionInfo) {
	l.session(slog.LevelInfo, "session opened", s)
}

func (l *log) sessionRenewed(s recipes.SessionInfo) {
	switch {
	case s.Err != nil:
		l.session(slog.LevelWarn, "session renewal failed", s)
	case l.opts.All:
		l.session(slog.LevelDebug, "session renewed", s)
	}
}

func (l *log) sessionEnded(s recipes.SessionInfo) {
	if s.Err != nil {
		l.session(slog.LevelWarn, "session lost", s)
		return
	}
	l.session(slog.LevelInfo, "session closed", s)
}

func (l *log) session(level slog.Level, message string, s recipes.SessionInfo) {
	ctx := context.Background()
	if !l.to.Enabled(ctx, level) {
		return
	}
	var a attributes
	a.text("engine", s.Engine)
	a.text("session", s.ID)
	a.text("name", s.Lease)
	a.duration("ttl", s.TTL)
	a.duration("took", s.Took)
	a.error(s.Err)
	l.to.LogAttrs(ctx, level, message, a.list()...)
}
