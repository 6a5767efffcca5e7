// Package livetest provides a model that tests update directly, without a store.
package livetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// Noon is the time at which a fixture's clock starts.
var Noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// A Fixture is a model with one live backend named "etcd". Its watcher is not running, so tests call the watcher's
// methods to change the model.
type Fixture struct {
	*live.Model
	*live.Watcher
	Clock time.Time // what the model's Now returns
}

type client struct{ live.Client }

func (client) Engine() string { return "etcd" }

// New returns an empty fixture that is closed when the test ends.
func New(t testing.TB) *Fixture {
	f := &Fixture{Clock: Noon}
	f.Model = live.New([]live.Source{{Name: "etcd", Client: client{}}}, func() time.Time { return f.Clock })
	t.Cleanup(f.Close)
	f.Watcher = live.NewWatcher(f.Model, "etcd", live.Hooks{})
	f.Synced()
	return f
}

// Hold sets the entries of a mutex, the first of which has just acquired it. Without entries, the mutex is free.
func (f *Fixture) Hold(name string, ids ...string) { f.HoldSince(f.Clock, name, ids...) }

// HoldSince is like Hold for a hold that started at the given time. All entries were created an hour before [Noon].
func (f *Fixture) HoldSince(since time.Time, name string, ids ...string) {
	lock := recipes.Object{Kind: recipes.KindMutex, Name: name, Holding: min(1, len(ids))}
	for i, id := range ids {
		lock.Entries = append(lock.Entries, recipes.Entry{
			ID: id, Kind: "mutex", Owner: recipes.Owner{Program: "prog-" + id, Host: "web-1", PID: 40 + i},
			Since: Noon.Add(-time.Hour), Token: uint64(100 + i), Session: "s" + id,
		})
	}
	if len(ids) > 0 {
		lock.HeldSince, lock.HoldingSince = since, []time.Time{since}
	}
	f.Apply(lock)
}

// Revision returns the model's latest revision.
func (f *Fixture) Revision() (revision uint64) {
	f.View(func(tx live.Tx) { revision = tx.Revision })
	return revision
}

// Names returns the names of the snapshots' objects.
func Names(snapshots []*live.Snapshot) (names []string) {
	for _, s := range snapshots {
		names = append(names, s.Object.Name)
	}
	return names
}

// Limiter returns a limiter with the given counters.
func Limiter(admitted, denied int) recipes.Object {
	const record = `{"rate":{"tokens":100,"per":1000000000},"burst":50,"policy":"bucket","mode":"leased",` +
		`"period":1000000000,"born":"x","t":5,"level":20,"admitted":%d,"denied":%d}`
	return recipes.Object{Kind: recipes.KindLimiter, Name: "api", State: recipes.LimiterState{
		Written: recipes.Written{Version: 1}, Record: fmt.Appendf(nil, record, admitted, denied),
	}}
}
