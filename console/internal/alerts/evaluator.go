// Package alerts evaluates the alerting rules against the live model, and applies acknowledgements to the problems
// that it finds.
//
// The [Evaluator] reads the model's changes and publishes an immutable [Result] (evaluator.go). It never writes to the
// model and does not know its readers: they fetch the latest result and filter it for their users.
package alerts

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/redact"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// startupInterval replaces Evaluator.Interval until a backend is synced, because no problem is known before that.
	startupInterval = 10 * time.Millisecond
	// maxInterval bounds the time between evaluations, because timers stop while the machine sleeps and don't notice
	// when its clock is set.
	maxInterval = time.Minute
	// gatherLosses is how long an evaluation waits after a loss. The locks of one session are reported one by one, and the
	// first would otherwise be announced without its cause.
	gatherLosses = 100 * time.Millisecond
)

// Config configures an [Evaluator].
type Config struct {
	Rules     []problems.Rule
	OnProblem func([]problems.Change) // optional
	// OnUpdate, if set, receives the active problems whose text, start or cause has changed, after any call to OnProblem.
	OnUpdate func([]problems.Problem)
	// Restores indicates that [Evaluator.RestoreTerms] will be called for each backend. Results are incomplete until
	// then.
	Restores bool
}

// An Evaluator finds the problems in a model. Its methods are safe for concurrent use.
type Evaluator struct {
	// Interval is the minimum time between evaluations. Set it before calling Run.
	Interval time.Duration

	model      *live.Model
	config     Config
	conditions map[string]problems.Condition // by rule ID
	wakeup     chan struct{}                 // signals input that did not come from the model
	restored   chan struct{}                 // signals RestoreTerms, which need not wait for Interval
	resolved   chan struct{}                 // see Resolved
	result     atomic.Pointer[Result]
	newHolds   atomic.Bool // see gatherLosses

	// Only Evaluate uses these.
	modelRevision uint64                      // at the last evaluation
	reported      map[string]problems.Problem // by ID, the problems at the last evaluation

	mu              sync.Mutex
	monitor         *problems.Monitor
	monitorRevision uint64                          // the monitor's revision in result
	dirty           bool                            // acknowledgements may have changed since the last evaluation
	firstSynced     map[string]time.Time            // by backend, when it was first evaluated while live
	restoring       map[string]bool                 // the backends whose history the monitor has not received yet
	pendingTerms    map[string][]recipes.HoldRecord // by backend, restored terms that wait for firstSynced
	expectedSince   time.Time                       // when the monitor began to check for missing objects, or zero
	acks            ackState
}

// New returns an evaluator whose first result is empty and incomplete.
func New(model *live.Model, config Config) *Evaluator {
	e := &Evaluator{
		Interval: time.Second, model: model, config: config, conditions: map[string]problems.Condition{},
		wakeup: make(chan struct{}, 1), restored: make(chan struct{}, 1), resolved: make(chan struct{}, 1),
		monitor:     problems.NewMonitor(config.Rules),
		firstSynced: map[string]time.Time{}, restoring: map[string]bool{}, pendingTerms: map[string][]recipes.HoldRecord{},
		acks: ackState{latest: map[subject]*ack{}, opened: map[subject]time.Time{}, elected: map[subject]time.Time{}},
	}
	for _, r := range config.Rules {
		e.conditions[r.ID] = r.When
	}
	if config.Restores && e.NeedsHolds() {
		for _, name := range model.BackendNames() {
			e.restoring[name] = true
		}
	}
	e.result.Store(&Result{Incomplete: true, replaced: make(chan struct{})})
	return e
}

// Result returns the latest result.
func (e *Evaluator) Result() *Result { return e.result.Load() }

// Run evaluates the rules whenever the model changes or a rule's duration elapses, until ctx is done.
func (e *Evaluator) Run(ctx context.Context) {
	for {
		if e.newHolds.Swap(false) && retry.Sleep(ctx, min(e.Interval, gatherLosses)) != nil {
			return
		}
		d := e.Evaluate()
		select {
		case <-ctx.Done():
		case <-d.Changed:
		case <-e.wakeup:
		case <-time.After(e.untilDue()):
		}
		pause := e.Interval
		if live.CountSynced(d.Backends) == 0 {
			pause = min(pause, startupInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-e.restored:
		case <-time.After(pause):
		}
	}
}

// Wake makes Run evaluate the rules even if the model has not changed.
func (e *Evaluator) Wake() { signal(e.wakeup) }

func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// untilDue returns how long the result stays valid if the model does not change.
func (e *Evaluator) untilDue() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	wait, now := maxInterval, e.model.Now()
	if next, ok := e.monitor.Next(); ok {
		wait = min(wait, next.Sub(now))
	}
	if !e.acks.nextExpiry.IsZero() {
		wait = min(wait, e.acks.nextExpiry.Sub(now))
	}
	return wait
}

// Evaluate performs one step of Run: it applies the model's changes, publishes a new result if the problems have
// changed, and calls OnProblem and OnUpdate. It returns the changes that it applied, and must not be called concurrently.
func (e *Evaluator) Evaluate() live.Delta {
	d := e.model.Delta(e.modelRevision)
	e.modelRevision = d.Revision
	changes, updates := e.apply(d)
	if len(changes) > 0 && e.config.OnProblem != nil {
		e.config.OnProblem(changes)
	}
	if len(updates) > 0 && e.config.OnUpdate != nil {
		e.config.OnUpdate(updates)
	}
	return d
}

// apply passes the model's changes to the monitor, and returns the notifications and updates to send.
func (e *Evaluator) apply(d live.Delta) ([]problems.Change, []problems.Problem) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.model.Now()
	if d.Full {
		e.monitor.Resync(now, func() { e.applyObjects(d.Objects, now) })
	} else {
		e.applyObjects(d.Objects, now)
	}
	e.applyBackends(d.Backends, now)
	changes := e.monitor.Advance(now)
	e.trackOccurrences(changes, now)

	incomplete := len(live.NotLive(d.Backends)) > 0 || len(e.restoring) > 0 || len(e.monitor.Undecided(now)) > 0
	expired := !e.acks.nextExpiry.IsZero() && !e.acks.nextExpiry.After(now)
	if len(changes) == 0 && e.monitor.Revision() == e.monitorRevision && incomplete == e.Result().Incomplete && !e.dirty && !expired {
		return nil, nil
	}
	e.dirty = false
	found := e.publish(incomplete, now)
	return e.acks.addNotifications(changes, found), e.trackUpdates(found, changes)
}

// trackUpdates returns the problems that have different details than at the last evaluation, or that have returned
// before they were reported as resolved.
func (e *Evaluator) trackUpdates(found []problems.Problem, changes []problems.Change) (updates []problems.Problem) {
	started := map[string]bool{}
	for _, c := range changes {
		started[c.Problem.ID] = c.Over.IsZero()
	}
	current := make(map[string]problems.Problem, len(found))
	for _, p := range found {
		current[p.ID] = p
		if before := e.reported[p.ID]; !started[p.ID] && (before.Text != p.Text || !before.Since.Equal(p.Since) || !reflect.DeepEqual(before.Cause, p.Cause)) {
			updates = append(updates, p)
		}
	}
	e.reported = current
	return updates
}

func (e *Evaluator) applyObjects(objects []*live.Snapshot, now time.Time) {
	for _, s := range objects {
		o := s.Object
		switch {
		case o.Kind == recipes.KindOnce, o.Kind == recipes.KindGroup: // their problems show only a usage, which redaction would remove
		case !live.IsLock(o.Kind) && o.Kind != recipes.KindQueue: // no rule applies to other kinds
			continue
		default: // all users and receivers share the problems; see WithError
			o = redact.Object(o)
		}
		e.monitor.Object(source(*s.Backend), o, s.Stale, now)
	}
}

// applyBackends updates the status of the backends. Restored terms and expected objects are applied only after the
// monitor has seen what exists.
func (e *Evaluator) applyBackends(backends []live.Backend, now time.Time) {
	for _, b := range backends {
		unreachableSince := b.Since
		if b.State == live.StateLive {
			unreachableSince = time.Time{}
			if _, ok := e.firstSynced[b.Name]; !ok {
				e.firstSynced[b.Name] = now
			}
		}
		e.monitor.Backend(source(b), unreachableSince, b.Error, now)
		e.monitor.Freezes(source(b), b.MalformedFreeze, now)
	}
	for _, b := range backends {
		if terms, ok := e.pendingTerms[b.Name]; ok && !e.firstSynced[b.Name].IsZero() {
			for _, term := range terms {
				e.monitor.Remember(source(b), term, now)
			}
			delete(e.pendingTerms, b.Name)
			delete(e.restoring, b.Name)
		}
	}
	if e.expectedSince.IsZero() && len(e.firstSynced) == len(backends) {
		e.expectedSince = now
		e.monitor.Expect(source(backends[0]), now)
	}
}

// publish replaces the result and returns its problems. The caller must hold e.mu.
func (e *Evaluator) publish(incomplete bool, now time.Time) []problems.Problem {
	found := e.monitor.Problems()
	e.acks.nextExpiry, e.monitorRevision = e.markAcknowledged(found, now), e.monitor.Revision()
	r := &Result{Groups: e.group(found), Incomplete: incomplete, replaced: make(chan struct{})}
	close(e.result.Swap(r).replaced)
	return found
}

func source(b live.Backend) problems.Source { return problems.Source{Name: b.Name, Engine: b.Engine} }

// NeedsHolds reports whether any rule depends on how holds ended, which the model does not know.
func (e *Evaluator) NeedsHolds() bool { return slices.ContainsFunc(e.config.Rules, needsHolds) }

func needsHolds(r problems.Rule) bool {
	return !r.Off && (r.When == problems.Lost || r.When == problems.Leaderless)
}

// ApplyHold receives a hold record that a backend has just reported.
func (e *Evaluator) ApplyHold(backend string, h recipes.HoldRecord) {
	if problems.Relevant(h) {
		e.applyHold(backend, h, (*problems.Monitor).Ended)
	}
}

// RestoreLoss receives a past hold from the history. It ignores the hold unless its session expired.
func (e *Evaluator) RestoreLoss(backend string, h recipes.HoldRecord) {
	if h.End == recipes.EndSession {
		e.applyHold(backend, h, (*problems.Monitor).RememberLoss)
	}
}

func (e *Evaluator) applyHold(backend string, h recipes.HoldRecord, apply func(*problems.Monitor, problems.Source, recipes.HoldRecord, time.Time)) {
	b, _ := e.model.Backend(backend)
	e.mu.Lock()
	defer e.mu.Unlock()
	apply(e.monitor, source(b), h, e.model.Now())
	e.newHolds.Store(true)
	e.Wake()
}

// RestoreOutage receives a past outage from the history, which may explain lost locks.
func (e *Evaluator) RestoreOutage(backend string, since, until time.Time) {
	b, _ := e.model.Backend(backend)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.monitor.RememberOutage(source(b), since, until, e.model.Now())
	e.Wake()
}

// RestoreTerms receives the latest term of each election on a backend from the history. It completes the backend's
// restoration.
func (e *Evaluator) RestoreTerms(backend string, terms []recipes.HoldRecord) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.pendingTerms[backend] = terms
	for _, term := range terms {
		e.acks.elected[electionSubject(backend, term.Name)] = term.Granted.At
	}
	e.dirty = true
	e.Wake()
	signal(e.restored)
}
