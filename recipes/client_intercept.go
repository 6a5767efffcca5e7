package recipes

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An interceptor runs around each request to a driver. It holds the request back while the gate is closed or too many others
// are in flight, and reports it to a Trace. A capability's request has the name of the plain request that it resembles.
type interceptor struct {
	gate      *setupGate                         // may be nil
	lanes     *lanes                             // may be nil
	lane      lane                               // see in
	requested func(context.Context, RequestInfo) // may be nil
	engine    string
}

// in returns an interceptor for the requests of another lane than laneGeneral.
func (i *interceptor) in(l lane) *interceptor {
	other := *i
	other.lane = l
	return &other
}

// onRequest returns the Requested hook of t, which may be nil.
func (t *Trace) onRequest() func(context.Context, RequestInfo) {
	if t == nil {
		return nil
	}
	return t.Requested
}

// do sends a request.
func (i *interceptor) do(ctx context.Context, op, name string, request func() error) (err error) {
	if i.gate != nil {
		if err := i.gate.check(); err != nil {
			return err
		}
	}
	if window := i.lanes.window(ctx, i.lane); window != nil {
		slot, unsent := window.Acquire(ctx, nil)
		if unsent != nil {
			return unsent
		}
		defer func() { slot.Release(unanswered(err)) }()
	}
	if i.requested != nil {
		defer i.report(ctx, time.Now(), op, name, &err)
	}
	return request()
}

// send is like do, for a request with a result.
func send[T any](ctx context.Context, i *interceptor, op, name string, request func() (T, error)) (result T, err error) {
	err = i.do(ctx, op, name, func() error { result, err = request(); return err })
	return result, err
}

// send2 is like do, for a request with two results.
func send2[A, B any](ctx context.Context, i *interceptor, op, name string, request func() (A, B, error)) (a A, b B, err error) {
	err = i.do(ctx, op, name, func() error { a, b, err = request(); return err })
	return a, b, err
}

// watch starts a watch once the gate is open. Watches are not reported.
func (i *interceptor) watch(ctx context.Context, sink func(driver.Event), watch func() error) error {
	if i.gate != nil {
		if err := i.gate.await(ctx, sink); err != nil {
			return err
		}
	}
	return watch()
}

// report reports a request that was sent at start. It takes a pointer to the result, so that it can be deferred.
func (i *interceptor) report(ctx context.Context, start time.Time, op, name string, result *error) {
	info, err := RequestInfo{Engine: i.engine, Op: op, Name: name, Took: time.Since(start)}, *result
	if !isOutcome(err) {
		info.Err = mapError(err)
	}
	i.requested(ctx, info)
}

// isOutcome reports whether err is a normal result of a request, and not a failure.
func isOutcome(err error) bool {
	return errors.Is(err, driver.ErrGone) || errors.Is(err, driver.ErrConflict) || errors.Is(err, driver.ErrTaken) ||
		errors.Is(err, driver.ErrOccupied) || errors.Is(err, dispatch.ErrUnsupported) || errors.Is(err, batch.ErrDeclined)
}

// replace replaces a capability with its wrapper, unless the driver lacks it.
func replace[I comparable](capability *I, wrapper I) {
	if *capability != *new(I) {
		*capability = wrapper
	}
}

// displayName returns the name of the object that q belongs to.
func displayName(q driver.Queue) string {
	if q.Raw != "" {
		return q.Raw
	}
	name, _, _ := strings.Cut(q.Name, driver.PartSeparator)
	return name
}

// scopeName returns the name of the object that scope selects, or "" if it can select several.
func scopeName(scope driver.Scope) string {
	if scope.Prefix {
		return ""
	}
	return displayName(driver.Queue{Name: scope.Name, Raw: scope.Raw})
}
