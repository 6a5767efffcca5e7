package recipes

import (
	"context"
	"reflect"
	"slices"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Every call to these drivers panics, after a traced one has deferred its report.
type (
	fullStore struct {
		driver.Store
		driver.AdaptiveStore
		driver.BatchCreator
		dispatch.Inspector
		driver.BatchDeleter
		driver.Stopwatch
		driver.Counter
		driver.Detacher
		dispatch.Enqueuer
		driver.Expirer
		driver.Journal
	}
	fullSession struct {
		driver.Session
		driver.Advancer
		dispatch.Dispatcher
		driver.Claimer
		driver.DetachableEnterer
		driver.FailoverDetector
		driver.LeaseJoiner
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

// TestEveryRequestIsTraced finds the capabilities by reflection, so it also fails for one that is added later.
func TestEveryRequestIsTraced(t *testing.T) {
	blocking, reports := []string{"Advance", "Await", "Follow", "Releases", "Watch", "WatchSummarized"}, 0
	trace := &Trace{Requested: func(context.Context, RequestInfo) { reports++ }}
	c := &Client{reader: fullStore{}, store: &storeDriver{}, opts: ClientOptions{Trace: trace}}
	for _, resolved := range []any{resolveStore(fullStore{}, trace), c.resolveSession(fullSession{}), resolveLeaser(fullLeaser{}, trace)} {
		for field, value := range reflect.ValueOf(resolved).Elem().Fields() {
			if field.Type.Kind() != reflect.Interface {
				continue
			}
			require.False(t, value.IsNil(), field.Name)
			capability := reflect.NewAt(field.Type, unsafe.Pointer(value.UnsafeAddr())).Elem() // the field is unexported
			for method := range field.Type.Methods() {
				if method.Type.NumIn() == 0 || method.Type.In(0) != reflect.TypeFor[context.Context]() || slices.Contains(blocking, method.Name) {
					continue
				}
				var args []reflect.Value
				for in := range method.Type.Ins() {
					args = append(args, reflect.Zero(in))
				}
				reports = 0
				require.Panics(t, func() { capability.MethodByName(method.Name).Call(args) })
				require.Equal(t, 1, reports, "%v.%s", field.Type, method.Name)
			}
		}
	}
}
