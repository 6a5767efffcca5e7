package sim

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A canceledCreator returns from CreateEntry while its request is in flight, and passes that request to sent.
type canceledCreator struct {
	etcdStore
	sent func(arrive func())
}

func (s canceledCreator) CreateEntry(_ context.Context, r detach.Creation) (driver.Entry, error) {
	alias := "late" + r.Mark
	s.sent(func() { must(s.profile.create(r, extension{r.Value, r.TTL, time.Now()}, alias)) })
	return driver.Entry{Queue: r.Queue, ID: alias}, context.Canceled
}

// The seeds rarely let the read of the cleanup overtake the creation.
func TestCanceledCreationIsRemovedOrReported(t *testing.T) {
	t.Parallel()
	for _, late := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := &run{Scenario: Scenario{store: etcd, ttl: time.Minute, latency: time.Millisecond}, log: newRecorder()}
			defer r.background.Wait()
			e, l := newEnsemble(r.Scenario), newLink(r, 0)
			defer e.close()
			l.clock = &wallClock{}
			var inFlight func()
			c := must(recipes.NewClient(canceledCreator{e.wrapStore(linkedStore{e, l, recipes.LeaseOptions{TTL: r.ttl}}).(etcdStore), func(arrive func()) {
				inFlight = arrive
				if !late {
					arrive()
				}
			}}, nil))
			defer c.Close()

			hold, err := c.AcquireDetached(t.Context(), "deploy", time.Hour, nil)
			require.ErrorIs(t, err, context.Canceled)
			require.Equal(t, late, hold.Key != recipes.HoldKey{})
			if late {
				inFlight()
				require.True(t, must(c.ReleaseDetached(t.Context(), hold.Key)))
			}
			require.Empty(t, e.locks())
		})
	}
}
