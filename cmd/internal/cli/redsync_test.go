package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	redsyncgoredis "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// TestHoldAndRedsyncExcludeEachOther checks the compatibility that docs/reference/stores.md describes, on a single
// server and with Redlock.
func TestHoldAndRedsyncExcludeEachOther(t *testing.T) {
	t.Parallel()
	for scheme, n := range map[string]int{"redis": 1, "redlock": 3} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			var addrs []string
			var pools []redsyncredis.Pool
			for range n {
				server := redisserver.Start(t)
				addrs = append(addrs, server.Addr())
				pools = append(pools, redsyncgoredis.NewPool(server.Client(t)))
			}
			backend := scheme + "://" + strings.Join(addrs, ",")
			other := redsync.New(pools...).NewMutex("jobs/daily", redsync.WithTries(1), redsync.WithExpiry(time.Minute))
			require.NoError(t, other.LockContext(testwait.Context(t)))
			code, stderr := runSubprocess(t, backend, "hold", "jobs/daily", "--try", "--", "true")
			require.Equal(t, cmdutil.ExitNotAcquired, code, stderr)
			require.Equal(t, "lockctl: lock \"jobs/daily\" is held by another program\n", stderr)
			_, err := other.UnlockContext(testwait.Context(t))
			require.NoError(t, err)

			// While lockctl holds the lock, the command tries to acquire it as redsync does. A minority of the servers
			// may grant it, because lockctl's own request may not have reached them yet.
			script := "for a in " + strings.Join(addrs, " ") + "; do redis-cli -u redis://$a SET jobs/daily me NX PX 60000; done | grep -c OK || :"
			code, stderr = runSubprocess(t, backend, "hold", "jobs/daily", "--", "sh", "-c", "exit $("+script+")")
			require.LessOrEqual(t, code, n/2, stderr)
			require.NoError(t, other.LockContext(testwait.Context(t)))
		})
	}
}
