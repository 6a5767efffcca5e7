package recipes

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// This file wraps drivers in order to report each request to a client's Trace. Calls that block until something
// changes, such as Await and Watch, are not reported. A capability's request has the name of the plain request that it
// resembles.

func (t *Trace) tracesRequests() bool { return t != nil && t.Requested != nil }

func (d *storeDriver) trace(t requestTracer) {
	d.Store = tracedStore{d.Store, t}
	if d.adaptive != nil {
		d.adaptive = tracedAdaptive{d.adaptive, t}
	}
	if d.counter != nil {
		d.counter = tracedCounter{d.counter, t}
	}
	if d.stopwatch != nil {
		d.stopwatch = tracedStopwatch{d.stopwatch, t}
	}
	if d.creator != nil {
		d.creator = tracedCreator{d.creator, t}
	}
	if d.inspector != nil {
		d.inspector = tracedInspector{d.inspector, t}
	}
	if d.deleter != nil {
		d.deleter = tracedDeleter{d.deleter, t}
	}
	if d.detacher != nil {
		d.detacher = tracedDetacher{d.detacher, t}
	}
	if d.enqueuer != nil {
		d.enqueuer = tracedEnqueuer{d.enqueuer, t}
	}
	if d.expirer != nil {
		d.expirer = tracedExpirer{d.expirer, t}
	}
}

func (d *storeSession) trace(t requestTracer) {
	d.Session = tracedSession{d.Session, t}
	if d.claimer != nil {
		d.claimer = tracedClaimer{d.claimer, t}
	}
	if d.detachable != nil {
		d.detachable = tracedDetachable{d.detachable, t}
	}
	if d.dispatcher != nil {
		d.dispatcher = tracedDispatcher{d.dispatcher, t}
	}
	if d.joiner != nil {
		d.joiner = tracedJoiner{d.joiner, t}
	}
	if d.surveyor != nil {
		d.surveyor = tracedSurveyor{d.surveyor, t}
	}
	if d.variable != nil {
		d.variable = tracedVariable{d.variable, t}
	}
	if d.verifier != nil {
		d.verifier = tracedVerifier{d.verifier, t}
	}
}

func (d *leaseDriver) trace(t requestTracer) {
	d.Leaser = tracedLeaser{d.Leaser, t}
	if d.pruner != nil {
		d.pruner = tracedPruner{d.pruner, t}
	}
}

type requestTracer struct {
	requested func(context.Context, RequestInfo)
	engine    string
}

// report reports a request that was sent at start. It takes a pointer to the result, so that it can be deferred.
func (t requestTracer) report(ctx context.Context, start time.Time, op, name string, result *error) {
	info, err := RequestInfo{Engine: t.engine, Op: op, Name: name, Took: time.Since(start)}, *result
	if !errors.Is(err, driver.ErrGone) && !errors.Is(err, driver.ErrConflict) && !errors.Is(err, driver.ErrTaken) &&
		!errors.Is(err, driver.ErrOccupied) && !errors.Is(err, dispatch.ErrUnsupported) {
		info.Err = mapError(err)
	}
	t.requested(ctx, info)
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

type tracedStore struct {
	driver.Store
	requestTracer
}

func (t tracedStore) Connect(ctx context.Context) (_ driver.Session, err error) {
	defer t.report(ctx, time.Now(), "connect", "", &err)
	return t.Store.Connect(ctx)
}

func (t tracedStore) List(ctx context.Context, scope driver.Scope) (_ []driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "list", scopeName(scope), &err)
	return t.Store.List(ctx, scope)
}

func (t tracedStore) Swap(ctx context.Context, old driver.Entry, value []byte) (_ driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "swap", displayName(old.Queue), &err)
	return t.Store.Swap(ctx, old, value)
}

type tracedAdaptive struct {
	driver.AdaptiveStore
	requestTracer
}

func (t tracedAdaptive) ConnectFor(ctx context.Context, ttl time.Duration) (_ driver.Session, err error) {
	defer t.report(ctx, time.Now(), "connect", "", &err)
	return t.AdaptiveStore.ConnectFor(ctx, ttl)
}

type tracedCounter struct {
	driver.Counter
	requestTracer
}

func (t tracedCounter) Count(ctx context.Context, scope driver.Scope, limit int) (_ int, err error) {
	defer t.report(ctx, time.Now(), "list", displayName(driver.Queue{Name: scope.Name}), &err)
	return t.Counter.Count(ctx, scope, limit)
}

type tracedStopwatch struct {
	driver.Stopwatch
	requestTracer
}

func (t tracedStopwatch) ReadStopwatch(ctx context.Context) (_ driver.Reading, err error) {
	defer t.report(ctx, time.Now(), "list", "", &err)
	return t.Stopwatch.ReadStopwatch(ctx)
}

type tracedCreator struct {
	driver.BatchCreator
	requestTracer
}

func (t tracedCreator) CreateBatch(ctx context.Context, items []driver.Entry) (_ []bool, err error) {
	name := ""
	if len(items) > 0 {
		name = displayName(items[0].Queue)
	}
	defer t.report(ctx, time.Now(), "swap", name, &err)
	return t.BatchCreator.CreateBatch(ctx, items)
}

type tracedInspector struct {
	dispatch.Inspector
	requestTracer
}

func (t tracedInspector) TallyItems(ctx context.Context, name string, prefix bool) (_ []dispatch.Tally, err error) {
	defer t.report(ctx, time.Now(), "list", scopeName(driver.Scope{Name: name, Prefix: prefix}), &err)
	return t.Inspector.TallyItems(ctx, name, prefix)
}

func (t tracedInspector) PageItems(ctx context.Context, request dispatch.Page) (_ []driver.Entry, _ string, err error) {
	defer t.report(ctx, time.Now(), "list", request.Queue, &err)
	return t.Inspector.PageItems(ctx, request)
}

func (t tracedInspector) ListSummarized(ctx context.Context, scope driver.Scope, limit int) (_ []driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "list", scopeName(scope), &err)
	return t.Inspector.ListSummarized(ctx, scope, limit)
}

type tracedDeleter struct {
	driver.BatchDeleter
	requestTracer
}

func (t tracedDeleter) DeleteBatch(ctx context.Context, old []driver.Entry) (_ []bool, err error) {
	defer t.report(ctx, time.Now(), "swap", "", &err)
	return t.BatchDeleter.DeleteBatch(ctx, old)
}

type tracedDetacher struct {
	driver.Detacher
	requestTracer
}

func (t tracedDetacher) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, sequence uint64) (err error) {
	defer t.report(ctx, time.Now(), "update", displayName(e.Queue), &err)
	return t.Detacher.Extend(ctx, e, value, ttl, sequence)
}

func (t tracedDetacher) Remove(ctx context.Context, e driver.Entry) (err error) {
	defer t.report(ctx, time.Now(), "leave", displayName(e.Queue), &err)
	return t.Detacher.Remove(ctx, e)
}

type tracedDetachable struct {
	driver.DetachableEnterer
	requestTracer
}

func (t tracedDetachable) EnterDetachable(ctx context.Context, q driver.Queue, value []byte, mark string) (_ driver.Entry, _ *driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "enter", displayName(q), &err)
	return t.DetachableEnterer.EnterDetachable(ctx, q, value, mark)
}

type tracedEnqueuer struct {
	dispatch.Enqueuer
	requestTracer
}

func (t tracedEnqueuer) Enqueue(ctx context.Context, tx any, request dispatch.Enqueue) (err error) {
	defer t.report(ctx, time.Now(), "swap", request.Queue, &err)
	return t.Enqueuer.Enqueue(ctx, tx, request)
}

type tracedExpirer struct {
	driver.Expirer
	requestTracer
}

func (t tracedExpirer) SwapExpiring(ctx context.Context, old driver.Entry, value []byte, ttl time.Duration) (_ driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "swap", displayName(old.Queue), &err)
	return t.Expirer.SwapExpiring(ctx, old, value, ttl)
}

type tracedSession struct {
	driver.Session
	requestTracer
}

func (t tracedSession) Renew(ctx context.Context) (err error) {
	defer t.report(ctx, time.Now(), "renew", "", &err)
	return t.Session.Renew(ctx)
}

func (t tracedSession) Enter(ctx context.Context, q driver.Queue, value []byte) (_ driver.Entry, _ *driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "enter", displayName(q), &err)
	return t.Session.Enter(ctx, q, value)
}

func (t tracedSession) Ahead(ctx context.Context, own driver.Entry) (_ *driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "ahead", displayName(own.Queue), &err)
	return t.Session.Ahead(ctx, own)
}

func (t tracedSession) Update(ctx context.Context, own driver.Entry, value []byte) (_ driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "update", displayName(own.Queue), &err)
	return t.Session.Update(ctx, own, value)
}

func (t tracedSession) Leave(ctx context.Context, own driver.Entry) (err error) {
	defer t.report(ctx, time.Now(), "leave", displayName(own.Queue), &err)
	return t.Session.Leave(ctx, own)
}

func (t tracedSession) Close(ctx context.Context) (err error) {
	defer t.report(ctx, time.Now(), "close", "", &err)
	return t.Session.Close(ctx)
}

type tracedClaimer struct {
	driver.Claimer
	requestTracer
}

func (t tracedClaimer) Peek(ctx context.Context, seen driver.Entry) (_ driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "list", displayName(seen.Queue), &err)
	return t.Claimer.Peek(ctx, seen)
}

func (t tracedClaimer) Claim(ctx context.Context, q driver.Queue, claim []byte, old driver.Entry, value []byte) (_, _ driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "enter", displayName(q), &err)
	return t.Claimer.Claim(ctx, q, claim, old, value)
}

func (t tracedClaimer) Complete(ctx context.Context, own, old driver.Entry) (err error) {
	defer t.report(ctx, time.Now(), "leave", displayName(own.Queue), &err)
	return t.Claimer.Complete(ctx, own, old)
}

type tracedDispatcher struct {
	dispatch.Dispatcher
	requestTracer
}

func (t tracedDispatcher) TakeItems(ctx context.Context, queue string, limit int, claim []byte) (_ []dispatch.Taken, err error) {
	defer t.report(ctx, time.Now(), "enter", queue, &err)
	return t.Dispatcher.TakeItems(ctx, queue, limit, claim)
}

func (t tracedDispatcher) PeekItems(ctx context.Context, queue string) (_ dispatch.Outlook, err error) {
	defer t.report(ctx, time.Now(), "list", queue, &err)
	return t.Dispatcher.PeekItems(ctx, queue)
}

type tracedJoiner struct {
	driver.LeaseJoiner
	requestTracer
}

func (t tracedJoiner) JoinLease(ctx context.Context, own driver.Entry) (_ driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "acquire", displayName(own.Queue), &err)
	return t.LeaseJoiner.JoinLease(ctx, own)
}

func (t tracedJoiner) Deliver(ctx context.Context, session string, value []byte) (err error) {
	defer t.report(ctx, time.Now(), "enter", session, &err)
	return t.LeaseJoiner.Deliver(ctx, session, value)
}

type tracedSurveyor struct {
	driver.Surveyor
	requestTracer
}

func (t tracedSurveyor) EnterTagged(ctx context.Context, q driver.Queue, value []byte, tag uint32) (_ driver.Entry, _ []driver.Surveyed, err error) {
	defer t.report(ctx, time.Now(), "enter", displayName(q), &err)
	return t.Surveyor.EnterTagged(ctx, q, value, tag)
}

func (t tracedSurveyor) Survey(ctx context.Context, q driver.Queue) (_ []driver.Surveyed, err error) {
	defer t.report(ctx, time.Now(), "list", displayName(q), &err)
	return t.Surveyor.Survey(ctx, q)
}

func (t tracedSurveyor) WatchSurvey(ctx context.Context, q driver.Queue) (_ []driver.Surveyed, _ func() error, err error) {
	defer t.report(ctx, time.Now(), "list", displayName(q), &err)
	return t.Surveyor.WatchSurvey(ctx, q)
}

func (t tracedSurveyor) Read(ctx context.Context, q driver.Queue, id string) (_ driver.Entry, err error) {
	defer t.report(ctx, time.Now(), "list", displayName(q), &err)
	return t.Surveyor.Read(ctx, q, id)
}

type tracedVariable struct {
	driver.VariableSession
	requestTracer
}

func (t tracedVariable) RenewFor(ctx context.Context, ttl time.Duration) (err error) {
	defer t.report(ctx, time.Now(), "renew", "", &err)
	return t.VariableSession.RenewFor(ctx, ttl)
}

type tracedVerifier struct {
	driver.Verifier
	requestTracer
}

func (t tracedVerifier) Verify(ctx context.Context, own []driver.Entry) (_ []bool, err error) {
	defer t.report(ctx, time.Now(), "list", "", &err)
	return t.Verifier.Verify(ctx, own)
}

type tracedLeaser struct {
	driver.Leaser
	requestTracer
}

func (t tracedLeaser) Acquire(ctx context.Context, lease driver.Lease, ttl time.Duration) (_ driver.Lease, err error) {
	defer t.report(ctx, time.Now(), "acquire", lease.Name, &err)
	return t.Leaser.Acquire(ctx, lease, ttl)
}

func (t tracedLeaser) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) (err error) {
	defer t.report(ctx, time.Now(), "renew", lease.Name, &err)
	return t.Leaser.Renew(ctx, lease, ttl)
}

func (t tracedLeaser) Release(ctx context.Context, lease driver.Lease) (err error) {
	defer t.report(ctx, time.Now(), "release", lease.Name, &err)
	return t.Leaser.Release(ctx, lease)
}

func (t tracedLeaser) List(ctx context.Context, scope driver.Scope) (_ []driver.Lease, err error) {
	defer t.report(ctx, time.Now(), "list", scopeName(scope), &err)
	return t.Leaser.List(ctx, scope)
}

type tracedPruner struct {
	driver.Pruner
	requestTracer
}

func (t tracedPruner) Prune(ctx context.Context, request driver.PruneRequest) (_ driver.Pruned, err error) {
	defer t.report(ctx, time.Now(), "prune", "", &err)
	return t.Pruner.Prune(ctx, request)
}
