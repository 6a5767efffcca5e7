package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	redsyncgoredis "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// TestRedsync has redsync and "lockctl hold" exclude each other by the same name, as docs/reference/stores.md
// says: on one server, and on several as a Redlock.
func TestRedsync(t *testing.T) {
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
			require.NoError(t, other.LockContext(testwait.Within(t)))
			code, errs := runAlone(t, backend, "hold", "jobs/daily", "--try", "--", "true")
			require.Equal(t, cmdutil.ExitNotAcquired, code, errs)
			require.Equal(t, "lockctl: lock \"jobs/daily\" is held by another program\n", errs)
			_, err := other.UnlockContext(testwait.Within(t))
			require.NoError(t, err)

			// The command runs while lockctl holds the lock, and asks for it as redsync does. The last
			// server of a Redlock may not have it yet.
			script := "for a in " + strings.Join(addrs, " ") + "; do redis-cli -u redis://$a SET jobs/daily me NX PX 60000; done | grep -c OK || :"
			code, errs = runAlone(t, backend, "hold", "jobs/daily", "--", "sh", "-c", "exit $("+script+")")
			require.LessOrEqual(t, code, n/2, errs)
			require.NoError(t, other.LockContext(testwait.Within(t)))
		})
	}
}
