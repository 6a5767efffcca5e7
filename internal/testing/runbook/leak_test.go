package runbook_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

const (
	leakNames   = 1000
	leakCallers = 24
	// leakSlack allows for what two clients keep for each concurrent request, such as a key that prevents duplicates.
	leakSlack = 4 * leakCallers
)

// A census counts what a leak would increase.
type census map[string]int

// markers are what a lifted barrier or a removed latch leaves for a day; see TestMarkersAreHiddenAndPruned in package recipes.
var markers = map[string]census{
	"Barrier": {"keys": leakNames, "nodes": 3 * leakNames},
	"Latch":   {"keys": leakNames, "nodes": 3 * leakNames},
}

// TestLeaks checks that a long-lived client keeps nothing for a name that it no longer uses. It counts goroutines, so it is
// not parallel.
func TestLeaks(t *testing.T) {
	tier.Long(t)
	t.Run("etcd", func(t *testing.T) {
		c := startEtcd(t, 1, "")
		m := c.members[0]
		testLeaks(t, c.url(), func() census {
			keys := must(m.admin.Get(t.Context(), "/", clientv3.WithPrefix(), clientv3.WithKeysOnly())).Kvs
			// Tombstones are swept at random, so package etcd tests their limit with fixed odds.
			keys = slices.DeleteFunc(keys, func(kv *mvccpb.KeyValue) bool { return bytes.Contains(kv.Key, []byte("/!/")) })
			return census{
				"keys": len(keys), "leases": len(must(m.admin.Leases(t.Context())).Leases),
				"watches": etcdMetric(t, m, "etcd_debugging_mvcc_watcher_total"), "streams": etcdMetric(t, m, "etcd_debugging_mvcc_watch_stream_total"),
			}
		})
	})
	t.Run("ZooKeeper", func(t *testing.T) {
		// By default, the server removes empty containers once per minute.
		t.Setenv("_JAVA_OPTIONS", "-Dznode.container.checkIntervalMs=200 -Dznode.container.maxPerMinute=1000000")
		s := zkserver.Start(t, 1, "forceSync=no")
		testLeaks(t, "zk://"+s.Addrs()[0]+"/locks", func() census {
			stats := s.Mntr(t, 0)
			return census{
				"nodes": must(strconv.Atoi(stats["zk_znode_count"])), "watches": must(strconv.Atoi(stats["zk_watch_count"])),
				"connections": must(strconv.Atoi(stats["zk_num_alive_connections"])),
			}
		})
	})
}

func etcdMetric(t *testing.T, m *etcdMember, name string) int {
	resp, err := http.DefaultClient.Do(must(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+m.addr+"/metrics", nil)))
	require.NoError(t, err)
	defer resp.Body.Close()
	match := regexp.MustCompile(`(?m)^` + name + ` (\d+)$`).FindSubmatch(must(io.ReadAll(resp.Body)))
	require.NotNil(t, match, name)
	return must(strconv.Atoi(string(match[1])))
}

func testLeaks(t *testing.T, url string, server func() census) {
	count := func() census {
		c := server()
		c["goroutines"] = runtime.NumGoroutine()
		return c
	}
	for recipe, use := range uses {
		t.Run(recipe, func(t *testing.T) {
			var clients [2]*recipes.Client
			for i := range clients {
				clients[i] = must(lockctl.Dial(t.Context(), url+"/"+recipe, nil))
				defer clients[i].Close()
			}
			useNames := func(prefix string, n int) {
				var users errgroup.Group
				users.SetLimit(leakCallers)
				for i := range n {
					users.Go(func() error { return use(t.Context(), clients[0], clients[1], fmt.Sprint(prefix, i)) })
				}
				require.NoError(t, users.Wait())
			}
			useNames("first/", 1)
			before := count()
			useNames("name/", leakNames)

			var leaks []error
			for start := time.Now(); time.Since(start) < testwait.Timeout/3; time.Sleep(pause) {
				leaks = nil
				for what, n := range count() {
					if n > before[what]+leakSlack+markers[recipe][what] {
						leaks = append(leaks, fmt.Errorf("%s have increased from %d to %d", what, before[what], n))
					}
				}
				if leaks == nil {
					return
				}
			}
			t.Errorf("%v\n%.1500s", errors.Join(leaks...), goroutines())
		})
	}
}

// abandon calls wait, and cancels it once it has had time to block. Any moment must be safe.
func abandon(ctx context.Context, wait func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Millisecond)
	defer cancel()
	if err := wait(ctx); ctx.Err() == nil {
		return fmt.Errorf("the wait has ended too early, with the error %w", err)
	}
	return nil
}
