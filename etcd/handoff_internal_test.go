package etcd

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestForgottenRemovalGrantsNothing(t *testing.T) {
	t.Parallel()
	s := &session{store: &store{contentionWindow: time.Hour}}
	w := &removalWatch{ctx: t.Context(), removed: map[string]int64{}, changed: make(chan struct{})}
	own, revision := &handle{key: "own", created: 1}, int64(1)
	remove := func(key string) {
		revision++
		w.record([]*clientv3.Event{{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: []byte(key), ModRevision: revision}}})
	}
	remove(own.key)
	for i := range maxRemovals {
		remove(fmt.Sprint("successor", i))
	}
	remove("holder")

	first, err := s.awaitRemovals(t.Context(), w, own, []string{"holder"}, own.created, nil)
	require.NoError(t, err)
	require.False(t, first)
}
