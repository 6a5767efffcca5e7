package zk

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// TestDefaultsSurviveLossOfOneServer removes one server of an ensemble with the timings of zoo_sample.cfg. To its peers and
// clients, a paused server is equivalent to one that is cut off. The test is not parallel, because other tests would
// slow the election down.
func TestDefaultsSurviveLossOfOneServer(t *testing.T) {
	soak.Only(t)
	tier.RealTime(t)
	for _, c := range []struct {
		name   string
		offset int // from the leader
		fault  func(*zkserver.Server, testing.TB, int)
	}{
		{"paused leader", 0, (*zkserver.Server).Pause},
		{"paused follower", 1, (*zkserver.Server).Pause},
		{"killed leader", 0, (*zkserver.Server).Kill},
		{"killed follower", 1, (*zkserver.Server).Kill},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := zkserver.StartStock(t, 3)
			var checks []func()
			for first := range 3 { // each role runs on each server
				checks = append(checks, startRoles(t, s, first))
				time.Sleep(DefaultDialTTL / 48) // the fault meets different phases of the renewal cycle
			}
			c.fault(s, t, (s.Leader(t)+c.offset)%3)
			// Without a renewal after the fault, a hold ends in this time.
			outlasted := time.After(effectiveTTL(DefaultDialTTL))

			late, err := Dial(t.Context(), urlFor(s, "/late"), nil)
			require.NoError(t, err, "a client that starts during the outage")
			require.NoError(t, lock(t, late, "new").Unlock(t.Context()))
			require.NoError(t, late.Close())
			<-outlasted
			for _, check := range checks {
				check()
			}
		})
	}
}

// startRoles starts a holder, a waiter, a leader, a job, a busy and an idle worker, and a watcher. They have default
// settings, and connect to the given server first. check fails the test if any of them was interrupted.
func startRoles(t *testing.T, s *zkserver.Server, first int) (check func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	open := func() *recipes.Client {
		o, err := (&Options{Root: fmt.Sprint("/roles", first)}).withDefaults(DefaultDialTTL)
		require.NoError(t, err)
		st := newStore(nil, s.Addrs(), o)
		st.orderServers = func(servers []string) []string { return slices.Concat(servers[first:], servers[:first]) }
		c, err := recipes.NewClient(st, &o.Client)
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, c.Close()) })
		return c
	}
	active, waiting := open(), open()
	t.Cleanup(running.Wait)
	t.Cleanup(cancel)
	require.NoError(t, waiting.Connect(ctx))
	waitingSession := waiting.SessionID()

	hold := lock(t, active, "held")
	running.Go(func() {
		// This bound is in real time, because it compares the default TTL with the failover of real servers.
		grace := effectiveTTL(DefaultDialTTL) / 4 // lockctl sends SIGTERM this long before the deadline
		for hold.Context().Err() == nil && assert.Greater(t, time.Until(hold.Deadline()), grace) {
			retry.Sleep(hold.Context(), 50*time.Millisecond)
		}
	})
	t.Cleanup(func() { _ = active.Close() }) // ends the hold; the cleanup in open checks the error
	next, acquired := mutexOf(t, waiting, "held"), make(chan error, 1)
	running.Go(func() {
		_, err := next.Lock(ctx)
		acquired <- err
	})

	e, err := election.New(active, "led", nil)
	require.NoError(t, err)
	lead, err := e.Campaign(ctx, "")
	require.NoError(t, err)

	var runs atomic.Int64
	j, err := job.New(active, "job", &job.Options{Every: time.Second, Notify: func(e job.Event) {
		assert.NotContains(t, []job.EventKind{job.Lost, job.Unrecorded}, e.Kind, "%v", e)
	}})
	require.NoError(t, err)
	jobCtx, stopJob := context.WithCancel(ctx)
	jobDone := make(chan struct{})
	running.Go(func() {
		defer close(jobDone)
		_ = j.Run(jobCtx, func(context.Context, *job.Run) error { runs.Add(1); return nil }) // check counts the runs
	})

	queue, err := recipes.NewQueue[int](active, "work", nil)
	require.NoError(t, err)
	_, err = queue.Put(ctx, 1, nil)
	require.NoError(t, err)
	item, err := queue.Take(ctx)
	require.NoError(t, err)
	idle, err := recipes.NewQueue[int](waiting, "work", nil)
	require.NoError(t, err)
	taken := make(chan error, 1)
	running.Go(func() {
		_, err := idle.Take(ctx)
		taken <- err
	})

	var sawLast atomic.Bool
	running.Go(func() {
		for change, err := range waiting.Watch(ctx, recipes.Filter{}) {
			assert.NoError(t, err)
			if change.Object.Name == "last" {
				sawLast.Store(true)
			}
		}
	})

	return func() {
		require.Empty(t, acquired, "the waiter stopped waiting")
		require.Empty(t, taken, "the idle worker stopped waiting")
		require.NoError(t, hold.Unlock(ctx))
		require.NoError(t, <-acquired)
		require.NoError(t, lead.Context().Err())
		require.NoError(t, lead.Resign(ctx))
		require.NoError(t, item.Ack(ctx))
		_, err := queue.Put(ctx, 2, nil)
		require.NoError(t, err)
		require.NoError(t, <-taken)
		require.Equal(t, waitingSession, waiting.SessionID())
		before := runs.Load()
		eventually(t, "another run of the job", func() bool { return runs.Load() > before })
		stopJob()
		<-jobDone
		lock(t, active, "last")
		eventually(t, "the watcher to see a new lock", sawLast.Load)
		cancel()
		running.Wait()
	}
}

// TestDialWaitsOnlyForLiveEnsemble checks that the default timeout, which outlasts a failover, does not apply to an
// address at which nothing responds.
func TestDialWaitsOnlyForLiveEnsemble(t *testing.T) {
	tier.RealTime(t)
	tier.Long(t)
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	_, err = Dial(testCtx(t), "zk://"+silent.Addr().String(), nil)
	require.EqualError(t, err, silent.Addr().String()+" accepts connections but does not respond")
	require.ErrorIs(t, err, recipes.ErrUnavailable)

	// TestDownTimeout in internal/connect/reach checks that DownTimeout aborts the attempt.
	require.Equal(t, minClientTimeout, dialTarget(nil, false, nil).DownTimeout)
	require.Equal(t, minClientTimeout, dialTarget(nil, false, &Options{}).DownTimeout)
	require.Zero(t, dialTarget(nil, false, withLongTimeouts(nil)).DownTimeout, "an explicit timeout applies in full")
}

// TestReaderLeavesSilentServer uses a client without a session of its own, which sends no renewals.
func TestReaderLeavesSilentServer(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	s := zkserver.Start(t, 1)
	links := []*faultlink.Link{linkTo(t, s.Addrs()[0]), linkTo(t, s.Addrs()[0])}
	st := newTestStore(t, []string{links[0].Addr(), links[1].Addr()}, Options{Root: "/reader"})
	z, err := st.zkSession(testCtx(t), false)
	require.NoError(t, err)
	for _, link := range links {
		if link.Addr() == z.conn.lib.Server() {
			link.Stall(faultlink.Both)
			defer link.Resume()
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), DefaultDialTTL/2) // go-zookeeper alone would wait for two thirds
	defer cancel()
	require.NoError(t, st.probe(ctx))
	require.True(t, z.alive())
}

func TestShortenedTimeoutWarnsOnce(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	s := zkserver.Start(t, 1, "maxSessionTimeout=10000")
	for ttl, want := range map[time.Duration]int{0: 1, 10 * time.Second: 0} {
		warnings := make(chan string, 2)
		st := newTestStore(t, s.Addrs(), Options{TTL: ttl, Warn: func(problem string) { warnings <- problem }})
		require.NoError(t, st.probe(testCtx(t)))
		require.Empty(t, warnings, "the timeout does not matter to a reader")
		for range 2 {
			sess, err := st.Connect(testCtx(t))
			require.NoError(t, err)
			require.NoError(t, sess.Close(testCtx(t)))
		}
		require.Len(t, warnings, want)
		for range want {
			require.Regexp(t, "granted a session timeout of 10s instead of 40s, the default TTL.* maxSessionTimeout", <-warnings)
		}
	}
}

// TestCloseNeedsQuorum uses a leader that is cut off from its followers, but has not noticed yet. It rejects the session
// after the first request to close it, although that request is not committed.
func TestCloseNeedsQuorum(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	s := zkserver.Start(t, 3, "syncLimit=300")
	leader := s.Leader(t)
	sess, err := newTestStore(t, s.Addrs()[leader:leader+1], Options{Root: "/close"}).Connect(testCtx(t))
	require.NoError(t, err)
	followers := []int{(leader + 1) % 3, (leader + 2) % 3}
	for _, i := range followers {
		s.Pause(t, i)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*wire.CloseTimeout)
	defer cancel()
	require.ErrorIs(t, sess.Close(ctx), context.DeadlineExceeded)
	for _, i := range followers {
		s.Resume(t, i)
	}
	require.NoError(t, sess.Close(testCtx(t)))
}

func TestErrorWithoutQuorumNamesEveryServer(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	s := zkserver.Start(t, 3)
	c := dial(t, urlFor(s, "/quorum"), nil)
	addrs := s.Addrs()
	s.Kill(t, 1)
	s.Kill(t, 2)
	want := []string{addrs[0] + ": closes connections immediately (it has no quorum", addrs[1], addrs[2], ": connection refused"}
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, readErr := c.Objects(ctx, recipes.Filter{})
		_, dialErr := Dial(context.Background(), urlFor(s, ""), &Options{Client: recipes.ClientOptions{ConnectTimeout: time.Second}})
		require.ErrorIs(t, dialErr, recipes.ErrUnavailable)
		for _, err := range []error{readErr, dialErr} {
			require.Error(t, err)
			for _, text := range want {
				require.Equal(t, 1, strings.Count(err.Error(), text), "%q in %q", text, err)
			}
		}
	}, waitTimeout, 10*time.Millisecond)
}
