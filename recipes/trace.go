package recipes

import (
	"context"
	"time"
)

// A Trace is a set of hooks that a client calls when events occur, in the style of [net/http/httptrace].
// Install one with ClientOptions.Trace. Any hook may be nil.
//
// Hooks are called synchronously and may be called concurrently. They must return quickly and must not call
// the client. A lost hold's context is canceled before any hook reports the loss. Future versions may add
// fields to the structs that hooks receive.
//
// The packages under telemetry provide traces for log/slog, OpenTelemetry and Prometheus. Use [JoinTraces] to
// combine several.
type Trace struct {
	// Waiting is called when a caller requests a lock, leadership or a queue item, even if the request is
	// granted immediately. It is followed by Granted or GaveUp in the same goroutine.
	Waiting func(ctx context.Context, hold HoldInfo)
	// Blocked is called, on another goroutine, when a caller has waited for a lock or leadership for 2 seconds, and
	// again when its position, the holders or another cause has changed. It is never called after Granted or
	// GaveUp. If it is set, a waiter makes a few reads every 2 to 15 seconds, and less often in a long wait queue.
	Blocked func(ctx context.Context, wait WaitInfo)
	// Granted is called just before the waiting call returns a hold. The hold's context inherits the values
	// of the returned context, such as a span for the work done under the lock. Return ctx to add no values.
	// Granted is followed by Released or Lost.
	Granted func(ctx context.Context, hold HoldInfo) context.Context
	// GaveUp is called when a call returns without a hold. HoldInfo.Err is the cause, such as [ErrHeld].
	GaveUp func(ctx context.Context, hold HoldInfo)
	// Released is called when Unlock starts, or when an item has been acknowledged or given back. ctx is the
	// hold's context.
	Released func(ctx context.Context, hold HoldInfo)
	// Lost is called when a hold ends without being released. HoldInfo.Err is the [*LostError], and ctx is
	// the hold's context.
	Lost func(ctx context.Context, hold HoldInfo)

	// TickStarted is called before package job runs the work for a tick. The work's context inherits the
	// values of the returned context. TickStarted is followed by TickEnded.
	TickStarted func(ctx context.Context, tick TickInfo) context.Context
	// TickEnded is called when the work has returned. ctx carries the values of the context that TickStarted
	// returned.
	TickEnded func(ctx context.Context, tick TickInfo)
	// ScheduleChanged is called when a process that waits for a job's lock finds that the holder has another
	// schedule, when that schedule changes, and when the process's own schedule takes effect.
	ScheduleChanged func(ctx context.Context, schedule ScheduleInfo)

	// Decided is called for each decision that a limiter from package ratelimit makes.
	Decided func(ctx context.Context, decision DecisionInfo)

	// SessionOpened is called when the backend confirms a new session.
	SessionOpened func(session SessionInfo)
	// SessionRenewed is called after each attempt to renew a session or lease, whether or not it succeeded.
	SessionRenewed func(session SessionInfo)
	// SessionEnded is called when a session ends. SessionInfo.Err is the [*LostError] if the session was
	// lost, and nil if the client was closed.
	SessionEnded func(session SessionInfo)
	// TTLChanged is called, on another goroutine, with the first target of an adaptive TTL and with each later one.
	// SessionInfo.TTL reports the TTL in effect. TTLChanged is never called if the TTL is fixed.
	TTLChanged func(ttl TTLInfo)

	// Requested is called after each request to the backend, except for watches and other requests that block
	// until something changes. The duration excludes any wait for the client's limit on requests in flight.
	Requested func(ctx context.Context, request RequestInfo)

	// Warned is called with a [*Warning] for a problem that does not fail a call, such as a work item that will be retried,
	// freezes that the client cannot read, or an audit entry that it cannot write. A lasting problem is reported once.
	// If Warned is nil, the problem is logged with the default logger of log/slog.
	Warned func(ctx context.Context, err error)
}

// A HoldInfo describes a wait or a hold to a [Trace].
type HoldInfo struct {
	Engine string // the name of the store; see Client.Engine
	Kind   Kind   // such as KindMutex, KindElection or KindQueue
	Name   string // the name of the lock, election or queue
	Item   string // the item ID, for a queue
	Owner  Owner  // the waiter or holder
	Token  uint64 // the fencing token; 0 before the grant and on stores without fencing tokens

	Waited   time.Duration // time spent waiting; 0 for Waiting
	Held     time.Duration // for Released and Lost: the duration of the hold
	Returned bool          // for Released: whether the item was given back instead of acknowledged
	Err      error         // for GaveUp and Lost: the cause
}

// A TickInfo describes a job run to a [Trace].
type TickInfo struct {
	Engine  string
	Name    string    // the name of the job
	Tick    time.Time // the scheduled time
	Attempt int       // the attempt number for this tick, starting at 1
	Owner   Owner
	Token   uint64

	Took time.Duration // for TickEnded: the duration of the run
	Err  error         // for TickEnded: the run's error, or nil
}

// A ScheduleInfo describes the schedule in effect for a job to a [Trace].
type ScheduleInfo struct {
	Engine         string
	Name           string // the name of the job
	Schedule       string // this process's schedule
	Holder         Owner  // the process that runs the job
	HolderSchedule string // the schedule in effect; untrusted text
	Differs        bool   // whether this process's schedule is not in effect
}

// A DecisionInfo describes a rate limiter's decision to a [Trace].
type DecisionInfo struct {
	Engine       string
	Name         string // the name of the limiter
	Key          string // the key, or "" for the limiter's own budget
	Tokens       int64  // the number of rate-limit tokens requested
	OK           bool   // whether the request was admitted
	Degraded     bool   // whether the decision was made without the backend
	ShadowDenied bool   // whether the request was admitted only because the limiter is in shadow mode

	Waited time.Duration // the duration of the call
	Err    error         // the error that prevented a decision, or nil
}

// A SessionInfo describes a session event to a [Trace].
type SessionInfo struct {
	Engine string
	ID     string        // the session ID, as shown by the store's own tools
	Lease  string        // the name of the lock, if this is the renewal of a lease
	TTL    time.Duration // how long the backend keeps the session without a renewal

	Took time.Duration // how long it took to open or renew the session
	Err  error         // why the renewal failed or the session was lost
}

// A TTLInfo describes a change of an adaptive TTL to a [Trace].
type TTLInfo struct {
	Engine   string
	Target   time.Duration // the TTL that the client aims for
	Previous time.Duration // the previous target, or 0
}

// A RequestInfo describes a completed backend request to a [Trace].
type RequestInfo struct {
	Engine string
	Op     string // connect, renew, list, swap, enter, ahead, update, leave, acquire, release, prune or close
	Name   string // the name of the object, or "" if the request covers none or several
	Took   time.Duration
	Err    error // nil on success, and for a negative answer such as "the lock is held"
}

// JoinTraces returns a trace that calls the hooks of the given traces in order. For Granted and TickStarted,
// each hook receives the context that the previous one returned. Nil traces are ignored.
func JoinTraces(traces ...*Trace) *Trace {
	var all Trace
	for _, t := range traces {
		if t == nil {
			continue
		}
		all.Waiting = joinHooks(all.Waiting, t.Waiting)
		all.Blocked = joinHooks(all.Blocked, t.Blocked)
		all.Granted = chainHooks(all.Granted, t.Granted)
		all.GaveUp = joinHooks(all.GaveUp, t.GaveUp)
		all.Released = joinHooks(all.Released, t.Released)
		all.Lost = joinHooks(all.Lost, t.Lost)
		all.TickStarted = chainHooks(all.TickStarted, t.TickStarted)
		all.TickEnded = joinHooks(all.TickEnded, t.TickEnded)
		all.ScheduleChanged = joinHooks(all.ScheduleChanged, t.ScheduleChanged)
		all.Decided = joinHooks(all.Decided, t.Decided)
		all.SessionOpened = joinSessionHooks(all.SessionOpened, t.SessionOpened)
		all.SessionRenewed = joinSessionHooks(all.SessionRenewed, t.SessionRenewed)
		all.SessionEnded = joinSessionHooks(all.SessionEnded, t.SessionEnded)
		all.TTLChanged = joinSessionHooks(all.TTLChanged, t.TTLChanged)
		all.Requested = joinHooks(all.Requested, t.Requested)
		all.Warned = joinHooks(all.Warned, t.Warned)
	}
	return &all
}

func joinHooks[I any](a, b func(context.Context, I)) func(context.Context, I) {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return func(ctx context.Context, info I) {
		a(ctx, info)
		b(ctx, info)
	}
}

func joinSessionHooks[I any](a, b func(I)) func(I) {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return func(info I) {
		a(info)
		b(info)
	}
}

func chainHooks[I any](a, b func(context.Context, I) context.Context) func(context.Context, I) context.Context {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return func(ctx context.Context, info I) context.Context { return b(a(ctx, info), info) }
}
