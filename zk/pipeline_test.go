package zk

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/internal/zkserver"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestCreations(t *testing.T) {
	packet := func(op int32, path string) []byte {
		b := binary.BigEndian.AppendUint32(nil, uint32(12+len(path)))
		b = binary.BigEndian.AppendUint32(b, 7) // xid
		b = binary.BigEndian.AppendUint32(b, uint32(op))
		b = binary.BigEndian.AppendUint32(b, uint32(len(path)))
		return append(b, path...)
	}
	answer := func(xid uint32, zxid uint64, err int32) []byte {
		b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, xid), zxid)
		return binary.BigEndian.AppendUint32(b, uint32(err))
	}
	isSent := func(sent <-chan struct{}) bool {
		select {
		case <-sent:
			return true
		default:
			return false
		}
	}
	var d creations
	node, forget := d.expect("/a")
	d.sending(packet(opCreate, "/b"))
	d.sending(packet(opCloseSession, "/a"))
	d.sending(packet(opCreate, "/a")[:17])
	d.sending(nil)
	require.False(t, isSent(node.sent))
	d.sending(packet(opCreate, "/a"))
	require.True(t, isSent(node.sent))
	d.answered(answer(6, 40, 0))
	require.Zero(t, node.zxid.Load())
	d.answered(answer(7, 41, 0))
	d.answered(answer(7, 42, 0))
	require.EqualValues(t, 41, node.zxid.Load())
	forget()
	d.sending(packet(opCreate, "/a"))

	node, forget = d.expect("/a")
	forget()
	d.sending(packet(opCreate, "/a"))
	require.False(t, isSent(node.sent))
	node, forget = d.expect("/a")
	d.sending(packet(opCreate, "/a"))
	d.answered(answer(7, 43, int32(noNode)))
	require.Zero(t, node.zxid.Load())
	d.expect("/b")
	d.sending(packet(opCreate, "/b"))
	forget()
	require.Empty(t, d.unsent)
	require.Len(t, d.pending, 1)
}

// testRevisions has sessions enter one queue at the same time, again and again. The revision of each entry is that at
// which its node was made: whoever looks at the queue sees the same.
func testRevisions(t *testing.T, s *zkserver.Server) {
	admin, root := connect(t, s.Addrs(), 20*time.Second), rootFor(t)
	q := driver.Queue{Space: driver.SpaceLock, Name: "job"}
	var all errgroup.Group
	for range 8 {
		sess := newSession(t, s, root, 20*time.Second)
		all.Go(func() error {
			for range 20 {
				own, _, err := sess.Enter(within(t), q, nil)
				if err != nil {
					return err
				}
				_, stat, err := admin.Exists(own.Handle.(*ownNode).path)
				if err != nil || uint64(stat.Czxid) != own.Revision {
					return fmt.Errorf("revision %d, node %+v, %w", own.Revision, stat, err)
				}
				if err := sess.Leave(within(t), own); err != nil {
					return err
				}
			}
			return nil
		})
	}
	require.NoError(t, all.Wait())
}
