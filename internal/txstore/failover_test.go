package txstore_test

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
)

// The reply to Enter does not identify the server, so its retry can find the entry on a new primary without revealing that.
func TestRetriedEnterGetsANewTokenAfterAFailover(t *testing.T) {
	for name, tc := range map[string]struct {
		server   string
		removed  bool // the entry is gone when the client asks for the server
		replaced bool
	}{
		"same_server": {"old primary", false, false},
		"failover":    {"new primary", false, true},
		"removed":     {"old primary", true, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				backend := txmem.New().Backend()
				backend.Failovers = &txstore.Failovers{}
				backend.Failovers.Observe("old primary")
				var failover atomic.Uint64
				var first txstore.Position
				ops := backend.Ops
				backend.Ops = txtest.Intercept(ops, func(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
					if op == "Locate" && tc.removed {
						_ = ops.Leave(ctx, first.Own.Session, first.Own.Key)
					}
					reply, err := send(ctx)
					switch {
					case op == "Enter" && failover.Load() == 0:
						first = reply.(txstore.Position)
						time.Sleep(time.Second)
						failover.Store(uint64(time.Now().UnixMicro()))
						return nil, io.ErrUnexpectedEOF
					case op == "Locate":
						backend.Failovers.ObserveRead(tc.server)
					}
					return reply, err
				})
				c, err := txstore.NewClient(backend, nil)
				require.NoError(t, err)
				defer func() { require.NoError(t, c.Close()) }()
				m, err := c.Mutex("x", nil)
				require.NoError(t, err)
				require.Equal(t, tc.replaced, locktest.Lock(t, m.Lock).Token() >= failover.Load())
			})
		})
	}
}
