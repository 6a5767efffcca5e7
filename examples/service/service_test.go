package main

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/memory"
)

// A fleet is a set of replicas that share an in-memory server. The tests run in synctest bubbles, where time is
// virtual, so a test that spans two nights finishes instantly.
type fleet struct {
	t      *testing.T
	server *memory.Server

	mu        sync.Mutex
	sent      map[string]int // number of emails sent to each recipient
	reports   []time.Time
	listeners int // number of replicas that are listening for bounces
}

func newFleet(t *testing.T) *fleet {
	return &fleet{t: t, server: memory.NewServer(), sent: map[string]int{}}
}

// start starts a replica that takes sendTime for each email. stop shuts the replica down and waits for it.
func (f *fleet) start(sendTime time.Duration) (s *Service, stop func()) {
	client, err := memory.Open(f.server, nil)
	require.NoError(f.t, err)
	s, err = New(client, Work{
		Send: func(ctx context.Context, _ string, mail Mail) error {
			time.Sleep(sendTime)
			f.mu.Lock()
			defer f.mu.Unlock()
			f.sent[mail.To]++
			return ctx.Err()
		},
		Report: func(_ context.Context, tick time.Time) error {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.reports = append(f.reports, tick)
			return nil
		},
		Sync: func(ctx context.Context) error {
			time.Sleep(time.Minute)
			return ctx.Err()
		},
		Listen: func(ctx context.Context) error {
			f.addListeners(1)
			defer f.addListeners(-1)
			<-ctx.Done()
			return ctx.Err()
		},
	})
	require.NoError(f.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(f.t, <-done)
		require.NoError(f.t, s.Close())
		require.NoError(f.t, client.Close())
	})
	f.t.Cleanup(stop) // if the test ends early
	return s, stop
}

func (f *fleet) addListeners(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.listeners += n
}

// listening waits for the fleet to settle, and returns the number of listeners.
func (f *fleet) listening() int {
	time.Sleep(time.Second)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.listeners
}

func post(s *Service, to, key string) int {
	request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(`{"to": "`+to+`"}`))
	request.Header.Set("Idempotency-Key", key)
	response := httptest.NewRecorder()
	s.ServeHTTP(response, request)
	return response.Code
}

func TestEachMailIsSentOnceAtTheProvidersRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		a, stopA := f.start(time.Millisecond)
		_, stopB := f.start(time.Millisecond)
		start := time.Now()
		for i := range 50 {
			require.Equal(t, http.StatusAccepted, post(a, strconv.Itoa(i), ""))
		}
		for len(f.sentCounts()) < 50 {
			time.Sleep(10 * time.Millisecond)
		}
		require.GreaterOrEqual(t, time.Since(start), 3900*time.Millisecond, "a burst of 10, then 10 per second")
		stopA()
		stopB()
		for to, times := range f.sentCounts() {
			require.Equal(t, 1, times, to)
		}
	})
}

func (f *fleet) sentCounts() map[string]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.sent)
}

func TestRepeatedRequestAddsNoSecondMail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		s, stop := f.start(time.Second)
		require.Equal(t, http.StatusAccepted, post(s, "ann", "order 7"))
		require.Equal(t, http.StatusAccepted, post(s, "ann", "order 7"))
		require.Equal(t, http.StatusBadRequest, post(s, "", ""))
		time.Sleep(23 * time.Hour) // the email has long left the queue
		require.Equal(t, http.StatusAccepted, post(s, "ann", "order 7"))
		require.Equal(t, http.StatusUnprocessableEntity, post(s, "bob", "order 7"))
		time.Sleep(time.Minute)
		stop()
		require.Equal(t, map[string]int{"ann": 1}, f.sentCounts())
	})
}

func TestLongIdempotencyKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		s, stop := f.start(time.Second)
		for _, to := range []string{"ann", "bob", "ann"} {
			require.Equal(t, http.StatusAccepted, post(s, to, strings.Repeat("k", 252)+to))
		}
		time.Sleep(time.Minute)
		stop()
		require.Equal(t, map[string]int{"ann": 1, "bob": 1}, f.sentCounts())
	})
}

func TestSyncsDoNotOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, statuses := newFleet(t), make(chan int)
		for range 2 {
			s, _ := f.start(0)
			go func() {
				response := httptest.NewRecorder()
				s.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/sync", nil))
				statuses <- response.Code
			}()
		}
		require.Equal(t, http.StatusConflict, <-statuses)
		require.Equal(t, http.StatusNoContent, <-statuses)
	})
}

func TestOneReplicaWritesTheReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		_, stopA := f.start(0)
		_, stopB := f.start(0)
		time.Sleep(4 * time.Hour) // a bubble's clock starts at midnight
		stopA()
		time.Sleep(24 * time.Hour)
		stopB()
		require.Len(t, f.reports, 2)
		require.Equal(t, 3, f.reports[0].Hour())
		require.Equal(t, f.reports[0].AddDate(0, 0, 1), f.reports[1])
	})
}

func TestListenerFailsOverWhenTheLeaderStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		_, stopA := f.start(0)
		_, stopB := f.start(0)
		require.Equal(t, 1, f.listening())
		stopA()
		require.Equal(t, 1, f.listening())
		stopB()
		require.Zero(t, f.listening())
	})
}

func TestShutdownFinishesTheCurrentMail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		s, stop := f.start(5 * time.Second)
		require.Equal(t, http.StatusAccepted, post(s, "ann", ""))
		time.Sleep(time.Second)
		require.Equal(t, http.StatusAccepted, post(s, "bob", ""))
		stop()
		require.Equal(t, map[string]int{"ann": 1}, f.sentCounts())
		_, stop = f.start(0) // the next replica sends the remaining email
		time.Sleep(time.Minute)
		stop()
		require.Equal(t, map[string]int{"ann": 1, "bob": 1}, f.sentCounts())
	})
}
