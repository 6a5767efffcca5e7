package etcd_test

import (
	"context"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/stress"
	"github.com/lockctl/lockctl/recipes"
)

func TestStressLocks(t *testing.T) {
	soak.Heavy(t)
	store, audit := startStressStore(t)
	stress.Locks(t, store)
	require.Positive(t, audit.notifications.Load(), "holders that notified a successor")
}

func TestStressQueue(t *testing.T) {
	soak.Heavy(t)
	store, _ := startStressStore(t)
	stress.Queue(t, store)
}

// startStressStore starts etcd, as a cluster in a soak run. It audits every change, and compacts periodically.
func startStressStore(t *testing.T) (stress.Store, *successorAudit) {
	cluster := etcdtest.StartCluster(t, soak.Or(1, 3))
	admin, audit := cluster.Client(t), &successorAudit{}
	var auditor sync.WaitGroup
	auditor.Go(func() { audit.run(t, admin) })
	t.Cleanup(auditor.Wait)
	return stress.Store{
		Addrs: cluster.Addrs(),
		Open: func(t *testing.T, i int, addr string) *recipes.Client {
			store := etcd.NewStore(cluster.Members[0].ClientAt(t, addr), "/test", quiet.TTL, 3*time.Second)
			switch {
			case i%16 == 0:
				etcd.SetContentionWindow(store, 0) // never notifies a successor, like older lockctl versions
			case i%4 != 0:
				etcd.SetContentionWindow(store, waitTimeout) // always notifies, even on a slow machine
				etcd.SetNotifyDelay(store, 20*time.Millisecond)
			}
			return newClient(t, store, &recipes.ClientOptions{ConnectTimeout: waitTimeout, CloseTimeout: waitTimeout, BreakGrace: waitTimeout})
		},
		Disturb: func() { _, _ = admin.Compact(context.Background(), audit.revision.Load()) }, // fails if already compacted
	}, audit
}

// A successorAudit checks every change in etcd against two invariants: no entry is created twice, and an entry is
// notified only if it is first at that revision.
type successorAudit struct {
	revision      atomic.Int64 // checked so far
	notifications atomic.Int64
}

func (a *successorAudit) run(t *testing.T, client *clientv3.Client) {
	present, used := map[string]int64{}, map[string]bool{} // create revisions by key; all keys so far
	for resp := range client.Watch(t.Context(), "/test/", clientv3.WithPrefix(), clientv3.WithRev(1)) {
		for _, ev := range resp.Events {
			key := string(ev.Kv.Key)
			entry := strings.HasPrefix(key, "/test/lock/") || strings.HasPrefix(key, "/test/turn/")
			switch {
			case entry && ev.Type == mvccpb.Event_DELETE:
				delete(present, key)
			case entry && ev.IsCreate():
				assert.False(t, used[key], "%s was created twice", key)
				present[key], used[key] = ev.Kv.CreateRevision, true
			case strings.HasPrefix(key, "/test/session/") && len(ev.Kv.Value) > 0:
				a.notifications.Add(1)
				first, _, _ := strings.Cut(string(ev.Kv.Value), " ")
				for other, created := range present {
					assert.False(t, path.Dir(other) == path.Dir(first) && created < present[first], "%s was notified although %s is ahead", first, other)
				}
			}
			a.revision.Store(ev.Kv.ModRevision)
		}
	}
}
