package recipes

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// This file reports waits and holds to a client's Trace.

// traced calls acquire, and reports the wait and its outcome to the client's Trace.
func (l *lockable) traced(ctx context.Context, kind Kind, acquire func(ctx context.Context) (*Hold, error)) (*Hold, error) {
	if l.kind != "" {
		kind = l.kind
	}
	t := l.client.opts.Trace
	if t == nil {
		return l.observed(ctx, kind, acquire)
	}
	w := t.wait(ctx, HoldInfo{Engine: l.client.Engine(), Kind: kind, Name: l.name, Owner: l.owner})
	hold, err := l.observed(ctx, kind, acquire)
	if err != nil {
		w.gaveUp(err)
		return nil, err
	}
	w.granted(hold)
	return hold, nil
}

// A tracedWait is a wait that has been reported to Trace.Waiting.
type tracedWait struct {
	trace *Trace
	ctx   context.Context
	info  HoldInfo
	start time.Time
}

func (t *Trace) wait(ctx context.Context, info HoldInfo) tracedWait {
	if t.Waiting != nil {
		t.Waiting(ctx, info)
	}
	return tracedWait{trace: t, ctx: ctx, info: info, start: time.Now()}
}

func (w *tracedWait) gaveUp(err error) {
	if w.trace.GaveUp != nil {
		w.info.Waited, w.info.Err = time.Since(w.start), err
		w.trace.GaveUp(w.ctx, w.info)
	}
}

// granted reports the grant of h. It must be called before h is returned to the caller.
func (w *tracedWait) granted(h *Hold) {
	w.info.Waited, w.info.Token = time.Since(w.start), h.token
	values := w.ctx
	if w.trace.Granted != nil {
		values = w.trace.Granted(w.ctx, w.info)
	}
	h.traced.Store(&tracedHold{trace: w.trace, info: w.info, values: values})
	if h.ctx.Err() != nil { // the hold ended before the Store above, so its end was not reported
		h.traceEnd()
	}
}

// A tracedHold holds the state needed to report the end of a hold.
type tracedHold struct {
	trace    *Trace
	info     HoldInfo
	values   context.Context // provides the values of the hold's context
	returned atomic.Bool     // see HoldInfo.Returned
	once     sync.Once
}

// traceEnd reports the release or loss of a hold whose context has been canceled. It reports at most once.
func (h *Hold) traceEnd() {
	t := h.traced.Load()
	if t == nil {
		return
	}
	t.once.Do(func() {
		info := t.info
		info.Held, info.Returned = time.Since(h.granted), t.returned.Load()
		call := t.trace.Released
		if cause := context.Cause(h.ctx); errors.Is(cause, ErrLost) {
			call, info.Err = t.trace.Lost, cause
		}
		if call != nil {
			call(h.ctx, info)
		}
	})
}
