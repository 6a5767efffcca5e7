package election_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

var errSick = errors.New("database is down")

// A patient is a candidate that is checked once per second.
type patient struct {
	link    memory.Link
	sick    atomic.Bool
	leading atomic.Bool
	terms   atomic.Int64
	cause   atomic.Pointer[error] // why the last term ended
	result  chan error

	mu       sync.Mutex
	messages []string
}

// start runs the candidate until the test ends. Its work takes linger to stop.
func (p *patient) start(t *testing.T, server *memory.Server, linger time.Duration, o election.RunOptions) *patient {
	trace := &recipes.Trace{Warned: func(_ context.Context, err error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if w, ok := errors.AsType[*recipes.Warning](err); ok {
			p.messages = append(p.messages, w.Message)
		}
	}}
	c, err := memory.Open(server, &memory.Options{Link: &p.link, TTL: 8 * time.Second, Client: recipes.ClientOptions{Trace: trace}})
	require.NoError(t, err)
	e, err := election.New(c, "leader", nil)
	require.NoError(t, err)
	o.HealthInterval = time.Second
	if o.HealthCheck == nil {
		o.HealthCheck = func(context.Context) error {
			if p.sick.Load() {
				return errSick
			}
			return nil
		}
	}
	p.result = make(chan error, 1)
	var running sync.WaitGroup
	running.Go(func() {
		p.result <- election.Run(t.Context(), e, func(ctx context.Context, _ *election.Lead) error {
			p.terms.Add(1)
			p.leading.Store(true)
			defer p.leading.Store(false)
			<-ctx.Done()
			p.cause.Store(new(context.Cause(ctx)))
			time.Sleep(linger)
			return ctx.Err()
		}, &o)
	})
	t.Cleanup(func() {
		running.Wait()
		_ = c.Close() // the link may be stalled
	})
	synctest.Wait()
	return p
}

func (p *patient) logged() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.messages)
}

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestUnhealthyLeaderStopsBeforeItResigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		a := new(patient).start(t, server, 20*time.Second, election.RunOptions{})
		b := new(patient).start(t, server, 0, election.RunOptions{})
		for range 3 { // only consecutive failures count
			a.sick.Store(true)
			advance(2 * time.Second)
			a.sick.Store(false)
			advance(time.Second)
		}
		require.Nil(t, a.cause.Load())

		a.sick.Store(true)
		advance(3 * time.Second)
		require.ErrorIs(t, *a.cause.Load(), election.ErrUnhealthy)
		advance(19 * time.Second)
		require.False(t, b.leading.Load(), "the work has not returned")
		advance(time.Second)
		require.True(t, b.leading.Load())
		err := <-a.result
		require.ErrorIs(t, err, election.ErrUnhealthy)
		require.ErrorIs(t, err, errSick)
		require.Equal(t, []string{"health check failed", "leader is unhealthy", "unhealthy leader ignores cancellation"}, slices.Compact(a.logged()))
	})
}

func TestUnhealthyCandidateDoesNotCampaign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		a, b := new(patient), new(patient)
		a.sick.Store(true)
		a.start(t, server, 0, election.RunOptions{Again: true})
		advance(time.Minute)
		require.Zero(t, a.terms.Load())
		a.sick.Store(false)
		advance(time.Second)
		require.True(t, a.leading.Load())
		require.Equal(t, []string{"candidate is unhealthy", "candidate is healthy"}, a.logged())

		b.start(t, server, 0, election.RunOptions{Again: true})
		a.sick.Store(true)
		b.sick.Store(true)
		advance(time.Minute)
		require.Equal(t, []any{false, int64(1), int64(0)}, []any{a.leading.Load(), a.terms.Load(), b.terms.Load()}, "a waiter leaves the queue")
		b.sick.Store(false)
		advance(time.Second)
		require.True(t, b.leading.Load())
	})
}

func TestCandidatesThatFailOnlyAsLeadersDoNotSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		var patients [3]patient
		for i := range patients {
			p := &patients[i]
			p.start(t, server, 0, election.RunOptions{Again: true, Pause: time.Millisecond, HealthRetries: 1, HealthCheck: func(context.Context) error {
				if p.leading.Load() {
					return errSick
				}
				return nil
			}})
		}
		advance(99 * time.Second)
		for i := range patients {
			require.EqualValues(t, 10, patients[i].terms.Load())
		}
	})
}

func TestStartPeriodEndsWithTheFirstSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(patient).start(t, memory.NewServer(), 0, election.RunOptions{HealthStartPeriod: time.Hour})
		p.sick.Store(true)
		advance(time.Minute)
		require.True(t, p.leading.Load())
		p.sick.Store(false)
		advance(time.Second)
		p.sick.Store(true)
		advance(3 * time.Second)
		require.False(t, p.leading.Load())
	})
}

func TestHungHealthCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hung atomic.Int64
		start := func(timeout time.Duration) *patient {
			p := new(patient)
			p.start(t, memory.NewServer(), 0, election.RunOptions{Again: true, HealthTimeout: timeout, HealthCheck: func(context.Context) error {
				if p.terms.Load() > 0 {
					hung.Add(1)
					<-t.Context().Done()
				}
				return nil
			}})
			return p
		}
		failing := start(time.Second)
		advance(time.Hour)
		require.ErrorContains(t, *failing.cause.Load(), "unhealthy: the health check timed out after 1s")
		require.EqualValues(t, 10, hung.Load(), "hung checks do not accumulate")

		slow := start(time.Hour)
		advance(time.Minute)
		require.True(t, slow.leading.Load(), "renewals continue")
		slow.link.StallBoth()
		advance(8 * time.Second)
		require.ErrorIs(t, *slow.cause.Load(), recipes.ErrLost)
	})
}

func TestNegativeHealthOptions(t *testing.T) {
	e := newLeaseElection(t, &memory.LeaseServer{}, nil)
	for _, o := range []election.RunOptions{{HealthInterval: -1}, {HealthTimeout: -1}, {HealthRetries: -1}, {HealthStartPeriod: -1}} {
		require.ErrorIs(t, election.Run(t.Context(), e, func(context.Context, *election.Lead) error { return nil }, &o), recipes.ErrInvalid)
	}
}
