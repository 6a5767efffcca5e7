package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A failureLines collects what the lock API logs about failed requests.
type failureLines struct {
	mu    sync.Mutex
	lines []string
}

func (f *failureLines) warn(line string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if strings.Contains(line, "a request failed") {
		f.lines = append(f.lines, line)
	}
}

// take returns the lines since its last call.
func (f *failureLines) take() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer func() { f.lines = nil }()
	return slices.Clone(f.lines)
}

// An unreadableStore fails all reads with an error that the test chooses.
type unreadableStore struct {
	driver.Store
	driver.Detacher
	failure *atomic.Pointer[error]
}

func (s unreadableStore) List(ctx context.Context, _ driver.Scope) ([]driver.Entry, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return nil, *s.failure.Load()
}

func TestBackendErrorsAreLoggedAndNotReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log failureLines
		var failure atomic.Pointer[error]
		server := memory.NewServer()
		r := replica{t: t, client: must(memory.Open(server, nil))}
		defer r.client.Close()
		r.Console = must(New([]Backend{{Name: "prod", Client: r.client, LockAPI: func(context.Context) (*recipes.Client, error) {
			store := must(memory.NewStore(server, nil))
			return recipes.NewClient(unreadableStore{store, store.(driver.Detacher), &failure}, nil)
		}}}, &Options{Warn: log.warn}))
		runConsole(t, r.Console)
		hold := reply{Key: must(r.client.AcquireDetached(t.Context(), "pay", time.Hour, nil)).Key.String()}

		for _, test := range []struct {
			err    error
			status int
		}{{errors.New("user=app at db.internal: connection refused"), 503}, {fmt.Errorf("%w: user=app at db.internal", driver.ErrDenied), 403}} {
			failure.Store(&test.err)
			for operation, body := range map[string]string{
				"renew": hold.keyed(`, "ttl": "1m"`), "release": hold.keyed(""), "take": fmt.Sprintf(`{"name": "api-%d"}`, test.status),
			} {
				time.Sleep(time.Minute)
				got := r.post(operation, body)
				require.Equal(t, test.status, got.Status, operation)
				require.NotRegexp(t, "app|db.internal|tokens", got.Detail)
				lines := log.take()
				require.Len(t, lines, 1, operation)
				require.Contains(t, lines[0], "user=app at db.internal")
				require.NotContains(t, lines[0], "not enough tokens")
			}
		}

		failure.Store(new(errors.New("the server is read-only")))
		impatient, disconnect := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, disconnect)
		r.send(newAPIRequest(impatient, "renew", hold.keyed(`, "ttl": "1m"`)))
		require.Len(t, log.take(), 1, "a caller that times out first does not hide an outage")
	})
}

func TestFailuresAreLoggedOncePerCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log failureLines
		var cause string
		var port int
		r := replica{t: t, client: must(memory.Open(memory.NewServer(), nil))}
		defer r.client.Close()
		r.Console = must(New([]Backend{{Name: "prod", Client: r.client, LockAPI: func(context.Context) (*recipes.Client, error) {
			port++
			return nil, fmt.Errorf("lock %q: read tcp 10.0.0.1:%d: %s", strings.Repeat("a ", port%50), port, cause)
		}}}, &Options{Warn: log.warn}))
		runConsole(t, r.Console)
		synctest.Wait()
		fail := func(text string) {
			cause = text
			got := r.post("acquire", tryPay)
			requireProblem(t, got, 503, "unavailable")
			require.NotContains(t, got.Detail, "10.0.0.1")
		}
		for range 500 {
			fail("connection reset")
			fail("certificate expired")
		}
		require.Len(t, log.take(), 2)
		time.Sleep(time.Minute)
		fail("connection reset")
		require.Contains(t, log.take()[0], "connection reset (499 more")
		for i := range 300 {
			fail(strings.Repeat("x", i+1))
		}
		require.Len(t, log.take(), 100)
		time.Sleep(time.Minute)
		fail("disk full")
		fail("too many connections")
		require.Len(t, log.take(), 2)
	})
}

func TestDisconnectIsNoOutage(t *testing.T) {
	var log failureLines
	simulateReplica(t, &Options{Warn: log.warn}, func(t *testing.T, r replica) {
		hold := r.post("acquire", tryPay)
		must(ratelimit.Set(t.Context(), r.client, "api", ratelimit.Config{Rate: ratelimit.PerSecond(10)}))
		r.link.StallRequests()
		defer r.link.Resume()
		for operation, body := range map[string]string{
			"acquire": `{"name": "other", "ttl": "30s"}`, "renew": hold.keyed(`, "ttl": "1m"`), "take": `{"name": "api"}`,
		} {
			ctx, disconnect := context.WithCancel(t.Context())
			time.AfterFunc(time.Millisecond, disconnect)
			r.send(newAPIRequest(ctx, operation, body))
			require.Empty(t, log.take(), operation)
		}
	})
}
