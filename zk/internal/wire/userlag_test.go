package wire

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

type closeCounter int

func (c *closeCounter) Close() error {
	*c++
	return nil
}

func TestUserConnectionMovesOncePerSlowPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var moves closeCounter
		moved := new(atomic.Bool)
		// syncs opens a connection, and sends syncs that take the given times.
		syncs := func(busy bool, times ...time.Duration) {
			l := &userLag{patience: lagMargin, moved: moved}
			l.sent(frame(connectRequest(handshake{})))
			l.received(make([]byte, 20))
			if busy {
				l.sent(encodeRequest(100, opSetData, nil))
			}
			for _, d := range times {
				l.sent(encodeRequest(1, opSync, nil))
				l.sent(encodeRequest(xidPing, opPing, nil))
				time.Sleep(d)
				l.received(replyOf(1, 0, 0))
				l.leaveIfDue(&moves)
			}
		}
		syncs(false, time.Second, 0, time.Second)
		require.Zero(t, moves, "single slow syncs")
		syncs(true, time.Second, time.Second)
		require.Zero(t, moves, "a request is in flight")
		syncs(false, time.Second, time.Second)
		syncs(false, time.Second, time.Second, time.Second)
		require.EqualValues(t, 1, moves, "all servers are slow")
		syncs(false, 0, time.Second, time.Second)
		require.EqualValues(t, 2, moves)
	})
}
