// Package slogtrace logs a client's activity to a [slog.Logger]: who acquired which lock and for how long,
// what was lost and why, and which backend requests were slow.
//
//	options.Client.Trace = slogtrace.New(slog.Default(), nil)
//
// The levels are chosen for programs that log at [slog.LevelInfo] and above, where a lock that is acquired
// without a long wait and then released produces no output:
//
//   - Warn: a hold or session was lost, an acquisition failed unexpectedly, a renewal or job run failed, a
//     request took at least [Options.Slow], a rate limiter could not reach the backend, or a job's
//     holder has another schedule.
//   - Info: a process gained or gave up the leadership of an election or job, a call waited at least
//     [Options.Slow], a job run completed, a session was opened or closed, or an adaptive TTL changed.
//   - Debug: all other waits and holds, and failed requests, whose errors are returned to the caller.
//
// Each [recipes.Warning] has its own message and level.
//
// User-supplied text appears only in attributes, never in the message. The attributes are engine, kind, name,
// item, owner, token, waited, held, took, reason and error, where they apply. Durations are strings such as
// "1.25s". The owner has the same format as in errors and in the console, so you can search the logs for the
// process that held a lock.
package slogtrace

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/telemetry/internal/terms"
)

const (
	defaultSlow = time.Second
	// warningInterval is the minimum time between warnings that a rate limiter is deciding without its backend, or
	// that an attempt to acquire a lease failed. Both can happen thousands of times per second.
	warningInterval = 10 * time.Second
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
	tr := &tracer{logger: logger, start: time.Now()}
	if opts != nil {
		tr.opts = *opts
	}
	if tr.opts.Slow <= 0 {
		tr.opts.Slow = defaultSlow
	}
	return &recipes.Trace{
		Waiting: tr.waiting, Granted: tr.granted, GaveUp: tr.gaveUp, Released: tr.released, Lost: tr.lost,
		TickStarted: tr.tickStarted, TickEnded: tr.tickEnded, ScheduleChanged: tr.scheduleChanged, Decided: tr.decided,
		SessionOpened: tr.sessionOpened, SessionRenewed: tr.sessionRenewed, SessionEnded: tr.sessionEnded, TTLChanged: tr.ttlChanged,
		Requested: tr.requested, Warned: tr.warned,
	}
}

type tracer struct {
	logger *slog.Logger
	opts   Options
	owners terms.Owners

	start               time.Time
	nextDegradedWarning atomic.Int64 // earliest time of the next degraded warning, in nanoseconds since start
	nextAcquireWarning  atomic.Int64 // the same for failed attempts to acquire a lease
}

func (tr *tracer) warned(ctx context.Context, err error) {
	w := &recipes.Warning{Level: slog.LevelWarn, Message: "warning"}
	errors.As(err, &w)
	tr.logger.Log(ctx, w.Level, w.Message, "error", err.Error())
}

func (tr *tracer) requested(ctx context.Context, r recipes.RequestInfo) {
	level, message := slog.LevelDebug, "request failed"
	switch {
	case r.Op == "acquire" && r.Err != nil && !errors.Is(r.Err, context.Canceled) && tr.mayWarn(&tr.nextAcquireWarning):
		level = slog.LevelWarn // Lock retries without returning the error
	case r.Err != nil:
	case r.Took >= tr.opts.Slow:
		level, message = slog.LevelWarn, "slow request"
	case tr.opts.All:
		message = "request"
	default:
		return
	}
	if !tr.logger.Enabled(ctx, level) {
		return
	}
	var a attributes
	a.text("engine", r.Engine)
	a.text("op", r.Op)
	a.text("name", r.Name)
	a.duration("took", r.Took)
	a.error(r.Err)
	tr.logger.LogAttrs(ctx, level, message, a.list()...)
}

func (tr *tracer) decided(ctx context.Context, d recipes.DecisionInfo) {
	level, message := slog.LevelDebug, "rate limit decision"
	switch {
	case d.Degraded && tr.mayWarn(&tr.nextDegradedWarning):
		level, message = slog.LevelWarn, "backend unreachable, rate limiter deciding locally"
	case !tr.opts.All:
		return
	}
	if !tr.logger.Enabled(ctx, level) {
		return
	}
	var a attributes
	a.text("engine", d.Engine)
	a.text("name", d.Name)
	a.text("key", d.Key)
	a.add(slog.Int64("tokens", d.Tokens))
	a.add(slog.Bool("ok", d.OK))
	if d.ShadowDenied {
		a.add(slog.Bool("shadow_denied", true))
	}
	a.duration("waited", d.Waited)
	a.error(d.Err)
	tr.logger.LogAttrs(ctx, level, message, a.list()...)
}

// mayWarn reports whether another warning is due, given the earliest time for it.
func (tr *tracer) mayWarn(earliest *atomic.Int64) bool {
	now, next := int64(time.Since(tr.start)), earliest.Load()
	return now >= next && earliest.CompareAndSwap(next, now+int64(warningInterval))
}

func (tr *tracer) sessionOpened(s recipes.SessionInfo) {
	tr.session(slog.LevelInfo, "session opened", s)
}

func (tr *tracer) sessionRenewed(s recipes.SessionInfo) {
	switch {
	case s.Err != nil:
		tr.session(slog.LevelWarn, "session renewal failed", s)
	case tr.opts.All:
		tr.session(slog.LevelDebug, "session renewed", s)
	}
}

func (tr *tracer) sessionEnded(s recipes.SessionInfo) {
	if s.Err != nil {
		tr.session(slog.LevelWarn, "session lost", s)
		return
	}
	tr.session(slog.LevelInfo, "session closed", s)
}

func (tr *tracer) ttlChanged(i recipes.TTLInfo) {
	if i.Previous == 0 {
		return // the first target is the configured TTL
	}
	var a attributes
	a.text("engine", i.Engine)
	a.duration("ttl", i.Target)
	a.duration("previous", i.Previous)
	tr.logger.LogAttrs(context.Background(), slog.LevelInfo, "target TTL changed", a.list()...)
}

func (tr *tracer) session(level slog.Level, message string, s recipes.SessionInfo) {
	ctx := context.Background()
	if !tr.logger.Enabled(ctx, level) {
		return
	}
	var a attributes
	a.text("engine", s.Engine)
	a.text("session", s.ID)
	a.text("name", s.Lease)
	a.duration("ttl", s.TTL)
	a.duration("took", s.Took)
	a.error(s.Err)
	tr.logger.LogAttrs(ctx, level, message, a.list()...)
}
