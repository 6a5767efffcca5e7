package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/time/rate"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/freeport"
	"github.com/lockctl/lockctl/internal/recordurl"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// loadVariable says for how long locks change hands in TestRecordMissesNothing, such as 1h for the figures of
// docs/reference/history.md.
const loadVariable = "RECORD_LOAD"

// changeHands has locks change hands so many times a second until the context ends, and returns the tokens of all holds.
func changeHands(ctx context.Context, t testing.TB, url string, perSecond int) map[uint64]string {
	const clients = 16
	var mu sync.Mutex
	tokens := map[uint64]string{}
	pace := rate.NewLimiter(rate.Limit(perSecond), perSecond/10)
	var wg sync.WaitGroup
	for i := range clients {
		wg.Go(func() {
			c, err := etcd.Dial(t.Context(), url, &etcd.Options{Client: recipes.ClientOptions{Owner: recipes.Owner{Label: fmt.Sprint("load-", i)}}})
			if !assertNoError(t, err) {
				return
			}
			defer c.Close()
			for n := 0; pace.Wait(ctx) == nil; n++ {
				name := fmt.Sprintf("load/%d/%d", i, n%10)
				m, err := c.Mutex(name, nil)
				if !assertNoError(t, err) {
					return
				}
				hold, err := m.Lock(t.Context())
				if !assertNoError(t, err) {
					return
				}
				mu.Lock()
				tokens[hold.Token()] = name
				mu.Unlock()
				if !assertNoError(t, hold.Unlock(t.Context())) {
					return
				}
			}
		})
	}
	wg.Wait()
	return tokens
}

// compactNowAndThen has the service forget what is older than a minute, as operators do.
func compactNowAndThen(ctx context.Context, admin *clientv3.Client) {
	var old int64
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Minute):
		}
		if old > 0 {
			_, _ = admin.Compact(ctx, old) // or the next time
		}
		if now, err := admin.Get(ctx, "x"); err == nil {
			old = now.Header.Revision
		}
	}
}

// heldLock is a lock that is held.
func heldLock(t testing.TB, url, name string) *recipes.Hold {
	c, err := etcd.Dial(t.Context(), url, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	hold, err := m.Lock(t.Context())
	require.NoError(t, err)
	return hold
}

func assertNoError(t testing.TB, err error) bool {
	if err != nil {
		t.Error(err)
	}
	return err == nil
}

// startConsole runs a console with a record in a process of its own. stop ends it by a signal, and returns the
// processor time that it has taken.
func startConsole(t testing.TB, backend, recordURL string) (stop func(os.Signal) time.Duration) {
	addr, err := freeport.Addr()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), "lockctl", "console", "--record", recordURL, "--listen", addr)
	cmd.Env = append(os.Environ(), "LOCKCTL_BACKEND="+backend)
	cmd.Stderr = t.Output()
	require.NoError(t, cmd.Start())
	return func(sig os.Signal) time.Duration {
		require.NoError(t, cmd.Process.Signal(sig))
		_ = cmd.Wait() // it was ended
		return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
}

// TestRecordMissesNothing kills a console while locks change hands 1,000 times a second. After its restart the record
// has each hold once.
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
	reader := openWhenThere(t, "sqlite:"+file)
	open := heldLock(t, backend, "open")
	testwait.Eventually(t, "the console to record", func() bool {
		for _, err := range reader.Holds(t.Context(), record.Query{Name: "open"}) {
			return err == nil
		}
		return false
	})
	ctx, cancel := context.WithTimeout(t.Context(), load)
	defer cancel()
	go compactNowAndThen(ctx, server.Client(t))
	began := time.Now()
	all := make(chan map[uint64]string, 1)
	go func() { all <- changeHands(ctx, t, backend, 500) }() // each hold is two changes
	<-time.After(load / 2)
	first := stop(os.Kill)
	stop = startConsole(t, backend, "sqlite:"+file)
	tokens := <-all
	took := time.Since(began)
	seen := map[uint64]int{}
	testwait.Eventually(t, "all to be recorded", func() bool {
		clear(seen)
		over := 0
		for h, err := range reader.Holds(t.Context(), record.Query{Prefix: "load/", Limit: -1}) {
			require.NoError(t, err)
			require.Equal(t, tokens[h.Token], h.Name)
			seen[h.Token]++
			if h.End == recipes.EndReleased {
				over++
			}
		}
		return over >= len(tokens)
	})
	for token, times := range seen {
		require.Equal(t, 1, times, "token %d", token)
	}
	require.Len(t, seen, len(tokens))
	require.NoError(t, open.Unlock(t.Context()))
	spent := first + stop(syscall.SIGTERM) // which leaves one file
	info, err := os.Stat(file)
	require.NoError(t, err)
	t.Logf("%d holds in %v; the consoles took %v of processor time; %d bytes a hold", len(tokens), took, spent, info.Size()/int64(len(tokens)))
}

// openWhenThere opens a record to read, as soon as there is one.
func openWhenThere(t testing.TB, url string) (r *recordurl.Record) {
	testwait.Eventually(t, "the record to be there", func() (ok bool) {
		var err error
		r, err = recordurl.Open(t.Context(), url, &recordurl.Options{Options: record.Options{ReadOnly: true}})
		return err == nil
	})
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r
}
