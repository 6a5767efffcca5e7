package etcd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/lockctl/lockctl/recipes/driver"
)

// FuzzKey parses arbitrary keys below the root. If a key is accepted as an entry, the entry must map back to that key.
func FuzzKey(f *testing.F) {
	for _, key := range []string{
		"lock/job/2d1f-1", "lock/jobs%2Fdaily/2d1f", "lock/job/value", "register/job/value", "claim/mails%00/value", "claim/mails%001/2d1f-2",
		"tail/lock/cafe", "session/2d1f", "void/2d1f-1", "lock", "lock/", "/lock/1", "lock//1", "lock/%2f/1", "lock/job/1/2", "lock/job/-",
		"lock/job/" + strings.Repeat("f", 2000), "lock/%FF/1",
	} {
		f.Add(key, "job", int64(7), []byte("{}"))
	}
	s := &store{root: "/root"}
	f.Fuzz(func(t *testing.T, key, name string, lease int64, value []byte) {
		kv := &mvccpb.KeyValue{Key: []byte("/root/" + key), CreateRevision: 5, ModRevision: 6, Lease: lease, Value: value}
		for _, scope := range []driver.Scope{
			{Prefix: true}, {Name: name, Prefix: true}, {Space: driver.SpaceLock, Name: name, Prefix: true},
			{Space: driver.SpaceLock, Name: name}, {Space: driver.SpaceRegister, Name: name}, {Raw: "/root/lock/job"},
		} {
			q, ok := s.queueOf(string(kv.Key), scope)
			if !ok {
				continue
			}
			entry, ok := s.entry(kv, q)
			if !ok {
				continue
			}
			require.True(t, scope.Has(q))
			require.True(t, strings.HasPrefix(string(kv.Key), s.scopePrefix(scope)), "the scope's prefix covers the key")
			require.Equal(t, string(kv.Key), s.prefix(q)+entry.ID)
			require.Equal(t, string(kv.Key), entry.Handle.(*handle).key)
			require.Equal(t, q.IsRegister(), entry.Session == "")
			if q.Raw == "" {
				again, ok := s.queueOf(string(kv.Key), driver.Scope{Space: q.Space, Name: q.Name})
				require.True(t, ok)
				require.Equal(t, q, again)
			}
		}
	})
}
