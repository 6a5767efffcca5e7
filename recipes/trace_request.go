package recipes

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// This file wraps drivers in order to report each request to a client's Trace. Calls that block until something
// changes, such as Await and Watch, are not reported.

// traceStore returns store with request tracing, or store itself if t has no Requested hook.
func traceStore(store driver.Store, t *Trace) driver.Store {
	if t == nil || t.Requested == nil {
		return store
	}
	traced := tracedStore{store, requestTracer{t.Requested, store.Engine()}}
	if journal, ok := store.(driver.Journal); ok {
		return struct {
			tracedStore
			driver.Journal
		}{traced, journal}
	}
	return traced
}

// traceLeaser is like traceStore, but for lease stores.
func traceLeaser(leaser driver.Leaser, t *Trace) driver.Leaser {
	if t == nil || t.Requested == nil {
		return leaser
	}
	traced := tracedLeaser{leaser, requestTracer{t.Requested, leaser.Engine()}}
	if watcher, ok := leaser.(driver.ReleaseWatcher); ok {
		return struct {
			tracedLeaser
			driver.ReleaseWatcher
		}{traced, watcher}
	}
	return traced
}

type requestTracer struct {
	requested func(context.Context, RequestInfo)
	engine    string
}

// report reports a request that was sent at start.
func (t requestTracer) report(ctx context.Context, start time.Time, op, name string, err error) {
	info := RequestInfo{Engine: t.engine, Op: op, Name: name, Took: time.Since(start)}
	if !errors.Is(err, driver.ErrGone) && !errors.Is(err, driver.ErrConflict) && !errors.Is(err, driver.ErrTaken) &&
		!errors.Is(err, driver.ErrOccupied) {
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

type tracedStore struct {
	driver.Store
	requestTracer
}

func (s tracedStore) Connect(ctx context.Context) (driver.Session, error) {
	return s.connect(ctx, s.Store.Connect)
}

// TTLRange implements driver.AdaptiveStore.
func (s tracedStore) TTLRange() (shortest, longest time.Duration) {
	if adaptive, ok := s.Store.(driver.AdaptiveStore); ok {
		return adaptive.TTLRange()
	}
	return 0, 0
}

func (s tracedStore) ConnectFor(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	return s.connect(ctx, func(ctx context.Context) (driver.Session, error) {
		return s.Store.(driver.AdaptiveStore).ConnectFor(ctx, ttl)
	})
}

func (s tracedStore) connect(ctx context.Context, open func(context.Context) (driver.Session, error)) (driver.Session, error) {
	start := time.Now()
	session, err := open(ctx)
	s.report(ctx, start, "connect", "", err)
	if err != nil {
		return nil, err
	}
	traced := tracedSession{session, s.requestTracer}
	if advancer, ok := session.(driver.Advancer); ok {
		return struct {
			tracedSession
			driver.Advancer
		}{traced, advancer}, nil
	}
	return traced, nil
}

func (s tracedStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	start := time.Now()
	entries, err := s.Store.List(ctx, scope)
	s.report(ctx, start, "list", scopeName(scope), err)
	return entries, err
}

// scopeName returns the name of the object that scope selects, or "" if it can select several.
func scopeName(scope driver.Scope) string {
	if scope.Prefix {
		return ""
	}
	return displayName(driver.Queue{Name: scope.Name, Raw: scope.Raw})
}

func (s tracedStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	start := time.Now()
	entry, err := s.Store.Swap(ctx, old, value)
	s.report(ctx, start, "swap", displayName(old.Queue), err)
	return entry, err
}

type tracedSession struct {
	driver.Session
	requestTracer
}

// Prompt implements driver.Prompt.
func (s tracedSession) Prompt() bool {
	prompt, ok := s.Session.(driver.Prompt)
	return ok && prompt.Prompt()
}

// RenewalInterval implements driver.RenewalPacer.
func (s tracedSession) RenewalInterval() time.Duration { return renewalInterval(s.Session) }

func (s tracedSession) Renew(ctx context.Context) error {
	start := time.Now()
	err := s.Session.Renew(ctx)
	s.report(ctx, start, "renew", "", err)
	return err
}

func (s tracedSession) Enter(ctx context.Context, queue driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	start := time.Now()
	own, ahead, err := s.Session.Enter(ctx, queue, value)
	s.report(ctx, start, "enter", displayName(queue), err)
	return own, ahead, err
}

func (s tracedSession) Ahead(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	start := time.Now()
	ahead, err := s.Session.Ahead(ctx, own)
	s.report(ctx, start, "ahead", displayName(own.Queue), err)
	return ahead, err
}

func (s tracedSession) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	start := time.Now()
	entry, err := s.Session.Update(ctx, own, value)
	s.report(ctx, start, "update", displayName(own.Queue), err)
	return entry, err
}

func (s tracedSession) Leave(ctx context.Context, own driver.Entry) error {
	start := time.Now()
	err := s.Session.Leave(ctx, own)
	s.report(ctx, start, "leave", displayName(own.Queue), err)
	return err
}

func (s tracedSession) Close(ctx context.Context) error {
	start := time.Now()
	err := s.Session.Close(ctx)
	s.report(ctx, start, "close", "", err)
	return err
}

// variable returns the traced form of the session's driver.VariableSession, or nil.
func (s tracedSession) variable() driver.VariableSession {
	if variable := asVariable(s.Session); variable != nil {
		return tracedVariable{variable, s.requestTracer}
	}
	return nil
}

// asVariable returns the driver.VariableSession of a session that may be traced, or nil if the driver has none.
func asVariable(session driver.Session) driver.VariableSession {
	if traced, ok := session.(interface{ variable() driver.VariableSession }); ok {
		return traced.variable()
	}
	variable, _ := session.(driver.VariableSession)
	return variable
}

type tracedVariable struct {
	driver.VariableSession
	requestTracer
}

func (s tracedVariable) RenewFor(ctx context.Context, ttl time.Duration) error {
	start := time.Now()
	err := s.VariableSession.RenewFor(ctx, ttl)
	s.report(ctx, start, "renew", "", err)
	return err
}

// claimer returns the traced form of the session's driver.Claimer, or nil.
func (s tracedSession) claimer() driver.Claimer {
	if claimer := asClaimer(s.Session); claimer != nil {
		return tracedClaimer{claimer, s.requestTracer}
	}
	return nil
}

// asClaimer returns the driver.Claimer of a session that may be traced, or nil if the driver has none.
func asClaimer(session driver.Line) driver.Claimer {
	if traced, ok := session.(interface{ claimer() driver.Claimer }); ok {
		return traced.claimer()
	}
	claimer, _ := session.(driver.Claimer)
	return claimer
}

// A tracedClaimer reports each request under the name of the plain request that it extends.
type tracedClaimer struct {
	driver.Claimer
	requestTracer
}

func (c tracedClaimer) Peek(ctx context.Context, seen driver.Entry) (driver.Entry, error) {
	start := time.Now()
	entry, err := c.Claimer.Peek(ctx, seen)
	c.report(ctx, start, "list", displayName(seen.Queue), err)
	return entry, err
}

func (c tracedClaimer) Claim(ctx context.Context, queue driver.Queue, claim []byte, old driver.Entry, value []byte) (own, written driver.Entry, err error) {
	start := time.Now()
	own, written, err = c.Claimer.Claim(ctx, queue, claim, old, value)
	c.report(ctx, start, "enter", displayName(queue), err)
	return own, written, err
}

func (c tracedClaimer) Complete(ctx context.Context, own, old driver.Entry) error {
	start := time.Now()
	err := c.Claimer.Complete(ctx, own, old)
	c.report(ctx, start, "leave", displayName(own.Queue), err)
	return err
}

type tracedLeaser struct {
	driver.Leaser
	requestTracer
}

func (l tracedLeaser) Acquire(ctx context.Context, lease driver.Lease, ttl time.Duration) (driver.Lease, error) {
	start := time.Now()
	got, err := l.Leaser.Acquire(ctx, lease, ttl)
	l.report(ctx, start, "acquire", lease.Name, err)
	return got, err
}

func (l tracedLeaser) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) error {
	start := time.Now()
	err := l.Leaser.Renew(ctx, lease, ttl)
	l.report(ctx, start, "renew", lease.Name, err)
	return err
}

func (l tracedLeaser) Release(ctx context.Context, lease driver.Lease) error {
	start := time.Now()
	err := l.Leaser.Release(ctx, lease)
	l.report(ctx, start, "release", lease.Name, err)
	return err
}

func (l tracedLeaser) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	start := time.Now()
	leases, err := l.Leaser.List(ctx, scope)
	l.report(ctx, start, "list", scopeName(scope), err)
	return leases, err
}
