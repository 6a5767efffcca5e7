package etcd_test

import (
	"context"
	"encoding/json"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/drivertest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestContract(t *testing.T) {
	t.Parallel()
	drivertest.Run(t, startHarness(t).(*harness))
}

// OpenStore implements drivertest.Server.
func (h *harness) OpenStore(t *testing.T, namespace string, before func() drivertest.Fault) driver.Store {
	client := newEtcdClient(t, h.members[0].Addr(), exceptChecks(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			handle := map[drivertest.Fault]fault{
				drivertest.Deliver: deliver, drivertest.LoseRequest: refuse(errReplyLost), drivertest.LoseReply: loseReply(),
			}[before()]
			return handle(func() error { return invoke(ctx, method, req, reply, conn, opts...) }, reply)
		}))
	store := etcd.NewStore(client, "/"+namespace, quiet.TTL, quiet.Timeout)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return store
}

func (h *harness) stored(t *testing.T, namespace string, e driver.Entry) *mvccpb.KeyValue {
	t.Helper()
	resp, err := h.client.Get(t.Context(), queueKey("/"+namespace, e.Queue.Name)+e.ID)
	require.NoError(t, err)
	require.Len(t, resp.Kvs, 1)
	return resp.Kvs[0]
}

// Remaining implements drivertest.Server. Either the lease or a reaper can end the entry.
func (h *harness) Remaining(t *testing.T, namespace string, e driver.Entry) time.Duration {
	kv := h.stored(t, namespace, e)
	var value struct {
		Until int64 `json:"etcd_until"`
	}
	require.NoError(t, json.Unmarshal(kv.Value, &value))
	lease, err := h.client.TimeToLive(t.Context(), clientv3.LeaseID(kv.Lease))
	require.NoError(t, err)
	return min(time.Duration(lease.TTL)*time.Second, time.Until(time.UnixMilli(value.Until)))
}

// MakeOverdue implements drivertest.Server. It also changes the term, as if a new leader had restarted the lease.
func (h *harness) MakeOverdue(t *testing.T, namespace string, e driver.Entry) {
	kv := h.stored(t, namespace, e)
	value := regexp.MustCompile(`"etcd_term":\d+,"etcd_until":\d+`).ReplaceAllString(string(kv.Value), `"etcd_term":999,"etcd_until":1`)
	rewrite(t, h.client, "/"+namespace, string(kv.Key), value)
}

// rewrite replaces the value of a detached entry's key, and keeps its expiry confirmed.
func rewrite(t *testing.T, kv clientv3.KV, root, key, value string) {
	t.Helper()
	session, _, _ := strings.Cut(path.Base(key), "-")
	_, err := kv.Txn(t.Context()).Then(
		clientv3.OpPut(key, value, clientv3.WithIgnoreLease()),
		clientv3.OpPut(root+"/session/"+session+".until", "", clientv3.WithIgnoreLease())).Commit()
	require.NoError(t, err)
}
