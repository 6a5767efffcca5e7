package live

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// resubscribeDelay is the pause after a subscription fails. Clients retry transient errors themselves, so the cause
	// is usually a denied permission, which an operator may fix in the store.
	resubscribeDelay = 15 * time.Second
	maxAuditEntries  = 10 // audit entries retained per object
)

var (
	errStopped  = errors.New("the console has stopped")
	errFinished = errors.New("the subscription has nothing more to report")
)

// Hooks connect a [Watcher] to the rest of the console. Each hook is optional.
type Hooks struct {
	// OnChange receives each change to an object. It runs with the model locked, so it must be fast and must not call
	// the model.
	OnChange func(Change)
	// OnAuditLog receives the backend's audit log, newest first, whenever it changes.
	OnAuditLog func(backend string, acts []recipes.Act)
	// OnHold receives hold records if the store reports how holds end. Setting it costs another subscription.
	OnHold func(backend string, hold recipes.HoldRecord)
	// Log receives one line when an outage of the backend starts, and one when it ends.
	Log func(line string)
}

// A Change is a change to one object in a store.
type Change struct {
	Key, Backend  string
	At            time.Time
	Before, After recipes.Object
	EndedHolds    []time.Duration // the durations of the holds that the change ended; see endedHolds
	Initial       bool            // the change is part of the backend's first listing
}

// A Watcher keeps one backend of a model up to date. It owns all of the console's subscriptions to the backend, except
// for that of the history writer.
type Watcher struct {
	model   *Model
	backend *backend
	hooks   Hooks
	// listed collects the keys that a new watch reports before it is synced, and is nil afterward. model.mu guards it.
	listed map[string]bool
	// inOutage is true if an outage has been logged, but not its end. Only watchObjects uses it.
	inOutage bool
	trends   trendRecorder
}

// NewWatcher returns a watcher for the named backend of m.
func NewWatcher(m *Model, backend string, hooks Hooks) *Watcher {
	if hooks.OnChange == nil {
		hooks.OnChange = func(Change) {}
	}
	if hooks.Log == nil {
		hooks.Log = func(string) {}
	}
	return &Watcher{model: m, backend: m.backend(backend), hooks: hooks}
}

// Run subscribes to the backend until ctx is done or the client is closed.
func (w *Watcher) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() {
		client, err := w.connected(ctx)
		if err != nil {
			return
		}
		wg.Go(func() { resubscribe(ctx, w.followHolds) })
		quiet := recipes.WithWarnings(ctx, func(error) {}) // the backend's state reports outages
		wg.Go(func() { w.watchFreezes(quiet, client) })
		w.watchAuditLog(quiet, client)
	})
	resubscribe(ctx, w.watchObjects)
	if ctx.Err() != nil {
		w.Lost(errStopped)
	}
	wg.Wait()
}

// resubscribe runs a subscription again each time that it fails, until it can never succeed or ctx is done.
func resubscribe(ctx context.Context, subscribe func(context.Context) error) {
	for {
		err := subscribe(ctx)
		if errors.Is(err, recipes.ErrClosed) || errors.Is(err, errFinished) || retry.Sleep(ctx, resubscribeDelay) != nil {
			return
		}
	}
}

// watchObjects applies the backend's objects and their changes to the model.
func (w *Watcher) watchObjects(ctx context.Context) (err error) {
	defer func() {
		if ctx.Err() == nil {
			w.Lost(err)
			w.logOutage(err)
		}
	}()
	w.beginListing()
	for change, err := range w.backend.Client.Watch(ctx, recipes.Filter{SummarizeAbove: recipes.LargeQueue}) {
		if err != nil {
			return err
		}
		switch change.Kind {
		case recipes.ObjectChanged:
			w.Apply(change.Object)
		case recipes.WatchSynced:
			w.Synced()
			w.logRecovery()
		case recipes.WatchLost:
			w.Lost(change.Err)
			w.logOutage(change.Err)
		}
	}
	return nil
}

// logOutage logs the first error of an outage. Later errors often differ only in details such as a port number.
func (w *Watcher) logOutage(err error) {
	if w.inOutage || errors.Is(err, recipes.ErrClosed) {
		return
	}
	w.inOutage = true
	state := "is unreachable"
	if errors.Is(err, recipes.ErrDenied) {
		state = "denied access"
	}
	w.hooks.Log(fmt.Sprintf("backend %q %s, retrying: %s", w.backend.Name, state, lossReason(err)))
}

func (w *Watcher) logRecovery() {
	if w.inOutage {
		w.inOutage = false
		w.hooks.Log(fmt.Sprintf("backend %q is reachable again", w.backend.Name))
	}
}

// lossReason describes the error that interrupted a watch, escaped for display.
func lossReason(err error) string {
	if err == nil {
		return "the watch ended unexpectedly"
	}
	return human.Escape(err.Error(), 300)
}

// connected waits for the client that the backend's Client stands in for, and applies what that client can do.
func (w *Watcher) connected(ctx context.Context) (Client, error) {
	if w.backend.Connected == nil {
		return w.backend.Client, nil
	}
	client, err := w.backend.Connected(ctx)
	if _, full := client.(*recipes.Client); full {
		w.clearLeases()
	}
	return client, err
}

// clearLeases records that the backend is not a lease store.
func (w *Watcher) clearLeases() {
	m, b := w.model, w.backend
	m.mu.Lock()
	defer m.mu.Unlock()
	if !b.status.Leases {
		return
	}
	b.status.Leases = false
	m.bulk(func() { // each snapshot has a copy of the status
		for _, s := range m.log.forBackend(b) {
			if !s.Object.Gone() {
				m.put(b, &Snapshot{Key: s.Key, Object: s.Object, Activity: s.Activity, Stale: s.Stale})
			}
		}
	})
	m.statusChanged()
}

// watchAuditLog applies the backend's audit log to the model, if the backend has one.
func (w *Watcher) watchAuditLog(ctx context.Context, client Client) {
	log, ok := client.(interface {
		WatchActs(context.Context) iter.Seq2[[]recipes.Act, error]
	})
	if !ok {
		return
	}
	resubscribe(ctx, func(ctx context.Context) error {
		for acts, err := range log.WatchActs(ctx) {
			if err != nil {
				return err
			}
			w.applyAuditLog(acts)
		}
		return nil
	})
}

// followHolds passes the backend's hold records to the OnHold hook.
func (w *Watcher) followHolds(ctx context.Context) error {
	journal, ok := w.backend.Client.(interface {
		Follow(context.Context, recipes.Position) iter.Seq2[recipes.Event, error]
	})
	status, _ := w.model.Backend(w.backend.Name)
	if !ok || w.hooks.OnHold == nil || status.Leases { // a lease does not show how it ended
		return errFinished
	}
	for event, err := range journal.Follow(ctx, recipes.Position{}) {
		if status.Engine != "zookeeper" { // it misses short claims, and does not report how claims end
			w.trends.recordEvent(w.backend.Name, event, w.model.Now())
		}
		switch {
		case err != nil:
			return err
		case event.Type == recipes.EventHold && event.Hold.End != recipes.EndUnknown: // as for a lease client's hold
			w.hooks.OnHold(w.backend.Name, event.Hold)
		}
	}
	return errFinished
}

func (w *Watcher) beginListing() {
	w.model.mu.Lock()
	defer w.model.mu.Unlock()
	w.listed = map[string]bool{}
}

// Apply stores the current state of an object.
func (w *Watcher) Apply(o recipes.Object) {
	o = election.InOrder(o)
	m, b := w.model, w.backend
	key := Key(b.Name, o)
	m.mu.Lock()
	defer m.mu.Unlock()
	if w.listed != nil {
		w.listed[key] = true
	}
	change := Change{Key: key, Backend: b.Name, At: m.Now(), After: o, Initial: !b.status.Synced}
	activity := Activity{Acts: b.acts[key]}
	switch prev := m.log.get(key); {
	case prev == nil && o.Gone():
		return
	case prev != nil && sameObject(prev.Object, o):
		return // a watch repeats all objects after it reconnects
	case prev != nil:
		change.Before, activity = prev.Object, prev.Activity
	}
	if b.status.State == StateLive { // otherwise, the time of the change is unknown
		change.EndedHolds = endedHolds(change.Before, o, change.At)
		for _, d := range change.EndedHolds {
			activity.Holds = activity.Holds.add(d)
		}
	}
	activity = w.record(change, activity)
	w.hooks.OnChange(change)
	m.put(b, &Snapshot{Key: key, Object: o, Activity: activity})
}

// Synced marks the backend as live and its objects as current. It removes the objects that a new watch did not list.
func (w *Watcher) Synced() {
	m, b := w.model, w.backend
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bulk(func() {
		for _, s := range m.log.forBackend(b) {
			switch {
			case w.listed != nil && !w.listed[s.Key] && !s.Object.Gone():
				change := Change{Key: s.Key, Backend: b.Name, At: m.Now(), Before: s.Object, After: absent(s.Object)}
				w.hooks.OnChange(change)
				w.record(change, s.Activity)
				m.remove(b, s)
			case s.Stale:
				m.put(b, &Snapshot{Key: s.Key, Object: s.Object, Activity: s.Activity})
			}
		}
	})
	w.listed = nil
	w.trends.setLive(true, m.Now())
	if status := &b.status; status.State != StateLive {
		status.State, status.Since, status.Synced, status.Error, status.Denied = StateLive, m.Now(), true, "", false
		m.statusChanged()
	}
}

// Lost marks the backend as lost and its objects as stale.
func (w *Watcher) Lost(err error) {
	reason := lossReason(err)
	m, b := w.model, w.backend
	m.mu.Lock()
	defer m.mu.Unlock()
	w.trends.setLive(false, m.Now())
	switch {
	case b.status.State == StateLive: // otherwise the outage continues, and must not appear to be resolved
		b.status.Since = m.Now()
	case b.status.State == StateLost && b.status.Error == reason:
		return
	}
	b.status.State, b.status.Error, b.status.Denied = StateLost, reason, errors.Is(err, recipes.ErrDenied)
	m.bulk(func() {
		for _, s := range m.log.forBackend(b) {
			if !s.Stale && !s.Object.Gone() {
				m.put(b, &Snapshot{Key: s.Key, Object: s.Object, Activity: s.Activity, Stale: true})
			}
		}
	})
	m.statusChanged()
}

// applyAuditLog attaches the entries of the audit log, which is sorted newest first, to their objects.
func (w *Watcher) applyAuditLog(acts []recipes.Act) {
	m, b := w.model, w.backend
	if w.hooks.OnAuditLog != nil {
		w.hooks.OnAuditLog(b.Name, acts)
	}
	byKey := map[string][]recipes.Act{}
	for _, a := range acts {
		if key := Key(b.Name, recipes.Object{Kind: a.Kind, Name: a.Name}); len(byKey[key]) < maxAuditEntries {
			byKey[key] = append(byKey[key], a)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, affected := range []map[string][]recipes.Act{b.acts, byKey} {
		for key := range affected {
			if s := m.log.get(key); s != nil && !slices.Equal(s.Activity.Acts, byKey[key]) {
				next := s.clone()
				next.Activity.Acts, next.RowRevision = byKey[key], s.RowRevision // rows don't show audit entries
				m.put(b, next)
			}
		}
	}
	b.acts = byKey
	b.actsVersion++
}

func sameObject(a, b recipes.Object) bool {
	return a.Kind == b.Kind && a.Holding == b.Holding && slices.EqualFunc(a.HoldingSince, b.HoldingSince, time.Time.Equal) &&
		slices.EqualFunc(a.Entries, b.Entries, recipes.Entry.Equal) && sameState(a.State, b.State) &&
		slices.Equal(a.NestedWaits(), b.NestedWaits()) && unstartedID(a) == unstartedID(b)
}

func unstartedID(o recipes.Object) string {
	if e, ok := o.Unstarted(); ok {
		return e.ID
	}
	return ""
}

// sameState compares queue items by address, because the watch allocates a new item for each change.
func sameState(a, b recipes.State) bool {
	before, aIsQueue := a.(recipes.QueueState)
	after, bIsQueue := b.(recipes.QueueState)
	if aIsQueue && bIsQueue {
		return slices.Equal(before.Items, after.Items) && maps.Equal(before.Omitted, after.Omitted) && reflect.DeepEqual(before.Pause, after.Pause)
	}
	return reflect.DeepEqual(a, b)
}
