package recipes

import (
	"context"
	"reflect"
	"slices"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Every call to these drivers panics, after a traced one has deferred its report.
type (
	swapper   = batch.Store // driver.Store has the same name
	fullStore struct {
		driver.Store
		driver.AdaptiveStore
		driver.BatchCreator
		swapper
		dispatch.Inspector
		driver.BatchDeleter
		driver.Stopwatch
		driver.Clock
		driver.Counter
		driver.Detacher
		detach.Creator
		detach.Finder
		detach.Keeper
		detach.Admitter
		dispatch.Enqueuer
		driver.Evicter
		driver.Expirer
		driver.Journal
		driver.Reaper
	}
	batchSession = batch.Session
	fullSession  struct {
		driver.Session
		driver.Advancer
		batchSession
		batch.Recorder
		dispatch.Dispatcher
		driver.Budgeted
		driver.Claimer
		driver.DetachableEnterer
		driver.FailoverDetector
		driver.LeaseJoiner
		driver.RemovalReporter
		driver.Surveyor
		driver.VariableSession
		driver.Verifier
	}
	fullLeaser struct {
		driver.Leaser
		driver.Pruner
		driver.ReleaseWatcher
	}
)

func (fullStore) Engine() string       { return "full" }
func (fullLeaser) Engine() string      { return "full" }
func (fullSession) TTL() time.Duration { return time.Minute }

// forEachRequest calls f for each method of a resolved driver that takes a context. It finds the capabilities by reflection, so
// it includes those that are added later.
func forEachRequest(t *testing.T, resolved any, f func(method string, call func() error)) {
	for field, value := range reflect.ValueOf(resolved).Elem().Fields() {
		if field.Type.Kind() != reflect.Interface {
			continue
		}
		require.False(t, value.IsNil(), field.Name)
		capability := reflect.NewAt(field.Type, unsafe.Pointer(value.UnsafeAddr())).Elem() // the field is unexported
		for method := range field.Type.Methods() {
			if method.Type.NumIn() == 0 || method.Type.In(0) != reflect.TypeFor[context.Context]() {
				continue
			}
			var args []reflect.Value
			for in := range method.Type.Ins() {
				args = append(args, reflect.Zero(in))
			}
			args[0] = reflect.ValueOf(t.Context())
			f(method.Name, func() error {
				results := capability.MethodByName(method.Name).Call(args)
				err, _ := results[len(results)-1].Interface().(error)
				return err
			})
		}
	}
}

func TestEveryRequestIsTraced(t *testing.T) {
	blocking, reports := []string{"Advance", "Await", "Follow", "Releases", "Watch", "WatchSummarized"}, 0
	trace := &Trace{Requested: func(context.Context, RequestInfo) { reports++ }}
	c := &Client{reader: fullStore{}, store: &storeDriver{}, opts: ClientOptions{Trace: trace}}
	for _, resolved := range []any{resolveStore(fullStore{}, trace), c.resolveSession(fullSession{}), resolveLeaser(fullLeaser{}, trace)} {
		forEachRequest(t, resolved, func(method string, call func() error) {
			if !slices.Contains(blocking, method) {
				reports = 0
				require.Panics(t, func() { _ = call() })
				require.Equal(t, 1, reports, method)
			}
		})
	}
}

func TestGateCoversEveryCapability(t *testing.T) {
	gate := &setupGate{}
	gate.update(driver.ErrDenied)
	c, leaser := &Client{store: resolveStore(fullStore{}, nil), journal: fullStore{}}, resolveLeaser(fullLeaser{}, nil)
	c.installGate(gate)
	leaser.installGate(gate)
	for _, resolved := range []any{c.store, leaser} {
		forEachRequest(t, resolved, func(method string, call func() error) { require.ErrorIs(t, call(), driver.ErrDenied, method) })
	}
	deleted, _ := c.store.deleter.DeleteBatch(t.Context(), make([]driver.Entry, 2))
	require.Len(t, deleted, 2)
}
