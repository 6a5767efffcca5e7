package cli

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// rootWorkload has the commands that cover a whole root. They follow workload, which leaves many objects and changes behind.
var rootWorkload = []workloadStep{
	{name: "drain", script: `seq "$((SIZE / 20))" | lockctl queue put job --lines -; lockctl queue take job --drain --concurrency 8 -- true`},
	{name: "ls", script: `lockctl ls -o json >/dev/null; lockctl problems || true; lockctl freeze --list; lockctl limit ls`},
	{name: "watch all", script: `lockctl watch -o json >out & await test -s out; churn; direct set job 43434343; await grep 43434343 out`},
	{name: "history", script: `lockctl history -n 0 >/dev/null; lockctl stats; lockctl history --audit`},
	{name: "console", script: `
		lockctl console --listen 127.0.0.1:0 --record sqlite:history.db 2>out & await grep 'console at' out; churn
		await sh -c 'lockctl hold recorded -- true; lockctl history recorded --record sqlite:history.db | grep released'`},
	{name: "doctor", script: `lockctl doctor || true; lockctl backends || true`},
}

// startEtcdWithUser returns the URL of a server on which the user has access to /app/ and /bystander/.
func startEtcdWithUser(t *testing.T) string {
	server := etcdtest.Start(t)
	client, ctx := server.Client(t), testwait.Context(t)
	check := func(_ any, err error) { require.NoError(t, err) }
	check(client.RoleAdd(ctx, "user"))
	for _, root := range []string{"/app", "/bystander"} {
		check(client.RoleGrantPermission(ctx, "user", root+"/", root+"0", clientv3.PermissionType(clientv3.PermReadWrite)))
	}
	for _, name := range []string{"root", "user"} {
		check(client.UserAdd(ctx, name, "secret"))
		check(client.UserGrantRole(ctx, name, name))
	}
	check(client.AuthEnable(ctx))
	return "etcd://user:secret@" + server.Addr()
}

// TestBystanderKeepsItsLock runs every command and recipe as an ordinary user. It logs the worst latency of another
// program's writes during each.
func TestBystanderKeepsItsLock(t *testing.T) {
	tier.RealTime(t)
	for name, start := range map[string]func(*testing.T) string{
		"etcd": startEtcdWithUser,
		"zk": func(t *testing.T) string {
			return "zk://user:secret@" + zkserver.Start(t, 1, "maxClientCnxns=0").Addrs()[0]
		},
	} {
		t.Run(name, func(t *testing.T) {
			url := start(t)
			bystander, err := lockctl.Dial(t.Context(), url+"/bystander?ttl=5s", nil)
			require.NoError(t, err)
			defer bystander.Close()
			mutex, err := bystander.Mutex("primary", nil)
			require.NoError(t, err)
			hold := locktest.Lock(t, mutex.Lock)

			var worst atomic.Int64
			var writer sync.WaitGroup
			ctx, stop := context.WithCancel(t.Context())
			defer writer.Wait()
			defer stop()
			writer.Go(func() {
				for i := 0; retry.Sleep(ctx, 20*time.Millisecond) == nil; i++ {
					start := time.Now()
					assert.NoError(t, hold.Publish(t.Context(), i))
					worst.Store(max(worst.Load(), int64(time.Since(start))))
				}
			})
			size := soak.Or(1000, 20_000)
			s := stage{backend: url + "/app", direct: url + "/app", size: size, churn: size / 2}
			for i, step := range slices.Concat(workload, rootWorkload) {
				start := time.Now()
				s.play(t, i, step)
				t.Logf("%-10s took %7v, worst write %v", step.name, time.Since(start).Round(time.Millisecond), time.Duration(worst.Swap(0)).Round(time.Millisecond))
				require.NoError(t, context.Cause(hold.Context()), step.name)
			}
		})
	}
}
