package zk

import (
	"bytes"
	"encoding/binary"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// testSkippedReplyShiftsNoOther withholds a reply and delivers the next, as a server may do when a session has moved.
func testSkippedReplyShiftsNoOther(t *testing.T, s *zkserver.Server) {
	const unusedXid = 1 << 20 // one of go-zookeeper's, which discards the reply
	proxy := startRewriteProxy(t, s.Addrs()[0], func(request []byte) {
		if bytes.Contains(request, []byte("/skipped")) {
			binary.BigEndian.PutUint32(request, unusedXid)
		}
	})
	sess := newSessionAt(t, []string{proxy}, rootFor(t), quiet.TTL)
	enter(t, sess, lockQueue("a"), nil) // creates the root
	z := sess.zk
	before, skipped, after := wire.Get(z.root), wire.Get(z.root+"/skipped"), wire.Get(z.root)
	testwait.Await(t, z.conn.pipeline().Send(&z.conn.calls, before, skipped, after), "the end of the requests")

	_, err := before.Node()
	require.NoError(t, err)
	for _, r := range []*wire.Request{skipped, after} {
		_, err = r.Node()
		require.ErrorIs(t, err, gozk.ErrConnectionClosed)
	}
	require.NoError(t, retryUntilReply(testCtx(t), func() error {
		_, err := z.get(testCtx(t), z.root)
		return err
	}), "the session continues on a new connection")
}
