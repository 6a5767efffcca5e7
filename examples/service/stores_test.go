package main

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/job"
)

// backends start each store, and return the URL of an empty backend.
var backends = map[string]func(t *testing.T) string{
	"etcd":       func(t *testing.T) string { return "etcd://" + etcdtest.Start(t).Addr() },
	"ZooKeeper":  func(t *testing.T) string { return "zk://" + zkserver.Start(t, 1).Addrs()[0] },
	"PostgreSQL": func(t *testing.T) string { return pgserver.Start(t).Database(t) },
	"SQLite":     func(t *testing.T) string { return "sqlite:" + filepath.Join(t.TempDir(), "emails.db") },
	"Redis":      func(t *testing.T) string { return "redis://" + redisserver.Start(t).Addr() },
	"MySQL": func(t *testing.T) string {
		server := mariaserver.Start(t)
		return "mysql://root@" + server.Addr() + "/" + server.Database(t)
	},
}

// A deployment records the work of replicas that run against a real backend.
type deployment struct {
	mu        sync.Mutex
	sent      map[string]int // number of emails sent to each recipient
	listening map[string]bool
	overlap   bool // two replicas were listening at once
}

// start runs a replica as main does. stop shuts it down and waits for it.
func (d *deployment) start(t *testing.T, backend string) (address string, stop func()) {
	port, err := freeport.Port()
	require.NoError(t, err)
	address = fmt.Sprint("127.0.0.1:", port)
	work := stubWork
	work.Send = func(_ context.Context, _ string, mail Mail) error {
		d.locked(func() { d.sent[mail.To]++ })
		return nil
	}
	work.Listen = func(ctx context.Context) error {
		d.locked(func() { d.overlap, d.listening[address] = d.overlap || len(d.listening) > 0, true })
		defer d.locked(func() { delete(d.listening, address) })
		<-ctx.Done()
		return ctx.Err()
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx, backend, address, work) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-done)
	})
	t.Cleanup(stop)
	return address, stop
}

func (d *deployment) locked(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

func (d *deployment) await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	testwait.Eventually(t, what, func() (ok bool) {
		d.locked(func() { ok = condition() })
		return ok
	})
}

// submit posts an email, and retries until the replica is listening.
func submit(t *testing.T, address, to string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	testwait.Eventually(t, "the replica to listen", func() bool {
		response, err := client.Post("http://"+address, "application/json", strings.NewReader(`{"to": "`+to+`"}`))
		if err != nil {
			return false
		}
		require.NoError(t, response.Body.Close())
		require.Equal(t, http.StatusAccepted, response.StatusCode)
		return true
	})
}

// TestOnlyTheURLDependsOnTheStore runs two replicas on each store, and stops the one that is the leader.
func TestOnlyTheURLDependsOnTheStore(t *testing.T) {
	for name, start := range backends {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			backend := start(t)
			d := &deployment{sent: map[string]int{}, listening: map[string]bool{}}
			a, stopA := d.start(t, backend)
			d.await(t, "the first replica to lead", func() bool { return d.listening[a] })
			b, stopB := d.start(t, backend)

			const mails = 20
			began := time.Now()
			for i := range mails {
				submit(t, []string{a, b}[i%2], fmt.Sprint(i))
			}
			d.await(t, "all emails to be sent", func() bool { return len(d.sent) == mails })
			require.Greater(t, time.Since(began), 800*time.Millisecond, "a burst of 10, then 10 per second")

			stopA()
			d.await(t, "the second replica to lead", func() bool { return d.listening[b] })
			submit(t, b, "last")
			d.await(t, "the last email to be sent", func() bool { return d.sent["last"] > 0 })
			awaitScheduledReport(t, backend)
			stopB()
			require.False(t, d.overlap)
			for to, times := range d.sent {
				require.Equal(t, 1, times, to)
			}
		})
	}
}

func awaitScheduledReport(t *testing.T, backend string) {
	t.Helper()
	client, err := lockctl.Dial(t.Context(), backend, nil)
	require.NoError(t, err)
	defer client.Close()
	testwait.Eventually(t, "a replica to schedule the report", func() bool {
		state, err := job.Inspect(t.Context(), client, "emails/report")
		require.NoError(t, err)
		return state.Holder != nil && !state.Next.IsZero()
	})
}
