// Package slogtrace logs a client's activity to a [slog.Logger]: who acquired which lock and for how long,
// what was lost and why, and which backend requests were slow.
//
//	options.Client.Trace = slogtrace.New(slog.Default(), nil)
//
// The levels are chosen for programs that log at [slog.LevelInfo] and above, where a lock that is acquired
// without a long wait and then released produces no output:
//
//   - Warn: a hold or session was lost, an acquisition failed unexpectedly, a renewal or job run failed, a
//     request took at least [Options.Slow], or a rate limiter could not reach the backend.
//   - Info: a process gained or gave up the leadership of an election or job, a call waited at least
//     [Options.Slow], a job run completed, or a session was opened or closed.
//   - Debug: all other waits and holds, and failed requests, whose errors are returned to the caller.
//
// User-supplied text appears only in attributes, never in the message. The attributes are engine, kind, name,
// item, owner, token, waited, held, took, reason and error, where they apply. Durations are strings such as
// "1.25s". The owner has the same format as in errors and in the console, so you can search the logs for the
// process that held a lock.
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

// Options configure what is logged. A nil *Options selects all defaults.
type Options struct {
	// Slow is the threshold at which a backend request is logged at level Warn, and a wait for a lock at
	// level Info. Defaults to 1 second.
	Slow time.Duration
	// All also logs every request, renewal and rate limiter decision, at level Debug. This can produce
	// thousands of records per second.
	All bool
}

// New returns a trace that writes to logger, or to [slog.Default] if logger is nil. Several clients can share
// it. Each call's context is passed to the logger, for handlers that read context values.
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
