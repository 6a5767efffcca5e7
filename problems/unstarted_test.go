package problems

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A handoffTest has a monitor that follows a backend with the lock "x".
type handoffTest struct {
	*testing.T
	server *memory.Server
	client *recipes.Client

	mu      sync.Mutex
	monitor *Monitor
}

func runHandoffTest(t *testing.T, name string, test func(*handoffTest)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			h := &handoffTest{T: t, server: memory.NewServer(), monitor: NewMonitor(Defaults())}
			h.client = h.open("healthy", false)
			go func() {
				for change, err := range h.client.Watch(t.Context(), recipes.Filter{}) {
					if err == nil && change.Kind == recipes.ObjectChanged {
						h.mu.Lock()
						h.monitor.Object(Source{}, change.Object, false, time.Now())
						h.mu.Unlock()
					}
				}
			}()
			test(h)
		})
	})
}

// open returns a client. A deaf one renews its session, but is never notified of its turn.
func (h *handoffTest) open(program string, deaf bool) *recipes.Client {
	store := hookstore.New(h, h.server, nil)
	store.Intercept(func(r hookstore.Request) hookstore.Hook {
		if deaf && r.Method == "Await" {
			return hookstore.Hang
		}
		return nil
	})
	return store.Open(h, &recipes.ClientOptions{Owner: recipes.Owner{Program: program}})
}

func (h *handoffTest) lock(c *recipes.Client, o *recipes.MutexOptions) *recipes.Hold {
	m, err := c.Mutex("x", o)
	require.NoError(h, err)
	hold, _ := m.Lock(h.Context()) // fails at the end of the test
	return hold
}

// handOff holds the lock, starts the waiters in order, and releases the lock after the given time.
func (h *handoffTest) handOff(after time.Duration, waiters ...func()) {
	hold := h.lock(h.client, nil)
	for _, wait := range waiters {
		go wait()
		synctest.Wait()
	}
	time.Sleep(after)
	require.NoError(h, hold.Unlock(h.Context()))
}

// after returns the texts of the rule's problems after the given time.
func (h *handoffTest) after(d time.Duration) (texts []string) {
	time.Sleep(d)
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.monitor.Advance(time.Now())
	for _, p := range h.monitor.Problems() {
		if p.Rule == "not-started" {
			texts = append(texts, p.Text)
		}
	}
	return texts
}

func TestHolderThatMissesItsTurn(t *testing.T) {
	waits := map[string]func(context.Context, *recipes.Client){
		"mutex": func(ctx context.Context, c *recipes.Client) {
			m, _ := c.Mutex("x", nil)
			_, _ = m.Lock(ctx)
		},
		"reader": func(ctx context.Context, c *recipes.Client) {
			m, _ := c.RWMutex("x", nil)
			_, _ = m.RLock(ctx)
		},
		"job": func(ctx context.Context, c *recipes.Client) {
			m, _ := c.Mutex("x", &recipes.MutexOptions{Kind: recipes.KindJob})
			_, _ = m.Lock(ctx)
		},
		"candidate": func(ctx context.Context, c *recipes.Client) {
			e, _ := election.New(c, "x", nil)
			_, _ = e.Campaign(ctx, "")
		},
	}
	for kind, wait := range waits {
		runHandoffTest(t, kind, func(h *handoffTest) {
			deaf := h.open("deaf", true)
			h.handOff(time.Hour, func() { wait(h.Context(), deaf) })
			require.Empty(h, h.after(29*time.Second), "the wait itself does not count")
			found := h.after(2 * time.Second)
			require.Len(h, found, 1)
			require.Regexp(h, "^deaf.* has not started", found[0])
			require.NoError(h, deaf.Close())
			require.Empty(h, h.after(time.Minute))
		})
		for _, waited := range []time.Duration{0, 900 * time.Millisecond, 2 * time.Second, time.Hour} {
			runHandoffTest(t, kind+" starts after "+waited.String(), func(h *handoffTest) {
				h.handOff(waited, func() { wait(h.Context(), h.client) }, func() { h.lock(h.client, nil) })
				require.Empty(h, h.after(time.Hour))
			})
		}
	}
}

func TestHoldersThatRecordNothingHaveStarted(t *testing.T) {
	runHandoffTest(t, "uncontended", func(h *handoffTest) {
		h.lock(h.client, nil)
		go h.lock(h.client, nil)
		require.Empty(h, h.after(time.Hour))
	})
	for name, o := range map[string]*recipes.MutexOptions{"Retain": {Retain: time.Hour}, "MinHold": {MinHold: time.Hour}} {
		runHandoffTest(t, name, func(h *handoffTest) {
			h.handOff(time.Minute, func() { _ = h.lock(h.client, o).Unlock(h.Context()) })
			require.Empty(h, h.after(time.Minute))
			lock, err := h.client.Inspect(h.Context(), "x")
			require.NoError(h, err)
			require.Equal(h, 1, lock.Holding)
		})
	}
	since := `,"since":"2000-01-01T00:00:00Z"}`
	for name, value := range map[string]string{
		"another program":  "hello",
		"older version":    `{"kind":"mutex","timed":true,"v":3` + since,
		"older candidate":  `{"kind":"election"` + since,
		"granted a permit": `{"kind":"semaphore","permits":1,"limit":1,"granted":true,"timed":true,"v":4` + since,
	} {
		runHandoffTest(t, name, func(h *handoffTest) {
			session, err := hookstore.New(h, h.server, &memory.Options{TTL: time.Hour}).Connect(h.Context())
			require.NoError(h, err)
			defer func() { _ = session.Close(h.Context()) }()
			enter := func() {
				_, _, _ = session.Enter(h.Context(), driver.Queue{Space: driver.SpaceLock, Name: "x"}, []byte(value))
			}
			h.handOff(time.Minute, enter, func() { h.lock(h.client, nil) })
			require.Empty(h, h.after(time.Minute))
		})
	}
}

func TestOutageRestartsHandoff(t *testing.T) {
	runHandoffTest(t, "candidate", func(h *handoffTest) {
		e, err := election.New(h.open("deaf", true), "x", nil)
		require.NoError(h, err)
		h.handOff(time.Minute, func() { _, _ = e.Campaign(h.Context(), "") })
		require.Empty(h, h.after(time.Second))
		o, err := h.client.Inspect(h.Context(), "x")
		require.NoError(h, err)
		require.Len(h, Evaluate(Defaults(), Source{}, []recipes.Object{o}, time.Now()), 1, "a listing shows a candidate")

		h.monitor.Object(Source{}, o, true, time.Now())
		require.Empty(h, h.after(time.Minute))
		h.monitor.Object(Source{}, o, false, time.Now())
		require.Empty(h, h.after(29*time.Second))
		require.Len(h, h.after(2*time.Second), 1)
	})
}
