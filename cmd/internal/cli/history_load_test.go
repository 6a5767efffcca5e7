package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/time/rate"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// loadVariable is the environment variable that sets the duration of the load in TestRecordMissesNothing. The figures
// in docs/reference/history.md use 1h.
const loadVariable = "RECORD_LOAD"

// generateLoad acquires and releases perSecond locks per second until ctx is done. It returns the lock name of each
// hold, by fencing token.
func generateLoad(ctx context.Context, t testing.TB, url string, perSecond int) map[uint64]string {
	const clients = 16
	var mu sync.Mutex
	tokens := map[uint64]string{}
	pace := rate.NewLimiter(rate.Limit(perSecond), perSecond/10)
	var wg sync.WaitGroup
	for i := range clients {
		wg.Go(func() {
			c, err := etcd.Dial(t.Context(), url, &etcd.Options{Client: recipes.ClientOptions{Owner: recipes.Owner{Label: fmt.Sprint("load-", i)}}})
			if !assert.NoError(t, err) {
				return
			}
			defer c.Close()
			for n := 0; pace.Wait(ctx) == nil; n++ {
				name := fmt.Sprintf("load/%d/%d", i, n%10)
				m, err := c.Mutex(name, nil)
				if !assert.NoError(t, err) {
					return
				}
				hold, err := m.Lock(t.Context())
				if !assert.NoError(t, err) {
					return
				}
				mu.Lock()
				tokens[hold.Token()] = name
				mu.Unlock()
				if !assert.NoError(t, hold.Unlock(t.Context())) {
					return
				}
			}
		})
	}
	wg.Wait()
	return tokens
}

// compactPeriodically discards etcd revisions that are older than a minute, as a production cluster would.
func compactPeriodically(ctx context.Context, admin *clientv3.Client) {
	var old int64
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Minute):
		}
		if old > 0 {
			_, _ = admin.Compact(ctx, old) // the next iteration makes up for a failure
		}
		if now, err := admin.Get(ctx, "x"); err == nil {
			old = now.Header.Revision
		}
	}
}

// dialEtcd returns a client that is closed when the test ends.
func dialEtcd(t testing.TB, url string) *recipes.Client {
	t.Helper()
	c, err := etcd.Dial(t.Context(), url, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func acquireMutex(t testing.TB, c *recipes.Client, name string) *recipes.Hold {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	hold, err := m.Lock(t.Context())
	require.NoError(t, err)
	return hold
}

// startConsole starts a console process that records history. stop signals the process, waits for it to exit, and
// returns its CPU time.
func startConsole(t testing.TB, backend, recordURL string) (stop func(os.Signal) time.Duration) {
	addr, err := freeport.Addr()
	require.NoError(t, err)
	cmd := lockctlCommand(t, backend, "console", "--record", recordURL, "--listen", addr)
	cmd.Stderr = t.Output()
	require.NoError(t, cmd.Start())
	return func(sig os.Signal) time.Duration {
		require.NoError(t, cmd.Process.Signal(sig))
		_ = cmd.Wait() // fails if the signal killed the process
		return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
}

// TestRecordMissesNothing kills and restarts a console under a load of 1,000 changes per second, and checks that the
// history contains every hold exactly once.
func TestRecordMissesNothing(t *testing.T) {
	t.Parallel()
	load := soak.Or(3*time.Second, time.Minute)
	if text := os.Getenv(loadVariable); text != "" {
		var err error
		load, err = time.ParseDuration(text)
		require.NoError(t, err)
	}
	server := etcdtest.Start(t)
	backend, file := "etcd://"+server.Addr(), filepath.Join(t.TempDir(), "history.db")
	stop := startConsole(t, backend, "sqlite:"+file)
	reader := awaitHistory(t, "sqlite:"+file)
	open := acquireMutex(t, dialEtcd(t, backend), "open")
	testwait.Eventually(t, "the console to start recording", func() bool {
		for _, err := range reader.Holds(t.Context(), record.Query{Name: "open"}) {
			return err == nil
		}
		return false
	})
	ctx, cancel := context.WithTimeout(t.Context(), load)
	defer cancel()
	go compactPeriodically(ctx, server.Client(t))
	start := time.Now()
	all := make(chan map[uint64]string, 1)
	go func() { all <- generateLoad(ctx, t, backend, 500) }() // each hold is two changes
	<-time.After(load / 2)
	first := stop(os.Kill)
	stop = startConsole(t, backend, "sqlite:"+file)
	tokens := <-all
	elapsed := time.Since(start)
	seen := map[uint64]int{}
	testwait.Eventually(t, "all holds to be recorded", func() bool {
		clear(seen)
		released := 0
		for h, err := range reader.Holds(t.Context(), record.Query{Prefix: "load/", Limit: -1}) {
			require.NoError(t, err)
			require.Equal(t, tokens[h.Token], h.Name)
			seen[h.Token]++
			if h.End == recipes.EndReleased {
				released++
			}
		}
		return released >= len(tokens)
	})
	for token, times := range seen {
		require.Equal(t, 1, times, "token %d", token)
	}
	require.Len(t, seen, len(tokens))
	require.NoError(t, open.Unlock(t.Context()))
	cpuTime := first + stop(syscall.SIGTERM) // a clean shutdown merges the write-ahead log into the file
	info, err := os.Stat(file)
	require.NoError(t, err)
	t.Logf("%d holds in %v; console CPU time %v; %d bytes per hold", len(tokens), elapsed, cpuTime, info.Size()/int64(len(tokens)))
}

// awaitHistory waits until a history database exists, and opens it read-only.
func awaitHistory(t testing.TB, url string) (r *recordurl.Record) {
	testwait.Eventually(t, "the history database to be created", func() bool {
		var err error
		r, err = recordurl.Open(t.Context(), url, &recordurl.Options{Options: record.Options{ReadOnly: true}})
		return err == nil
	})
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r
}
