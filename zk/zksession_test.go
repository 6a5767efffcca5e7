package zk

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/drivertest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

func TestSessionExpiresBeforeItsExpiryWatchIsSet(t *testing.T) {
	t.Parallel()
	s, granted, expired := zkserver.Start(t, 1), make(chan handshake, 1), make(chan struct{})
	link := linkTo(t, startFaultProxy(t, s.Addrs()[0], func(request []byte) drivertest.Fault {
		if opName(request) != "exists" {
			return drivertest.Deliver
		}
		<-expired
		return drivertest.LoseRequest
	}))
	var once sync.Once
	observePackets(link, func(dir faultlink.Direction, first bool, body []byte) {
		if first && dir == faultlink.Replies {
			once.Do(func() { granted <- body })
		}
	})
	z, err := newTestStore(t, []string{link.Addr()}, Options{Root: rootFor(t)}).zkSession(testCtx(t), false)
	require.NoError(t, err)
	func() {
		defer close(expired)
		expire(t, s, <-granted)
	}()
	testwait.Await(t, z.ctx.Done(), "the end of the session")
}
