package job

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// stallableJob returns a job whose lock outlasts every stall of the link.
func stallableJob(t *testing.T, closeTimeout time.Duration, opts *Options) (*Job, *memory.Link) {
	link := new(memory.Link)
	client, err := memory.Open(memory.NewServer(), &memory.Options{TTL: time.Hour, Link: link, Client: recipes.ClientOptions{CloseTimeout: closeTimeout}})
	require.NoError(t, err)
	t.Cleanup(func() {
		link.Resume()
		require.NoError(t, client.Close())
	})
	j, err := New(client, "reports", opts)
	require.NoError(t, err)
	return j, link
}

func TestStopDuringOutage(t *testing.T) {
	for name, c := range map[string]struct {
		closeTimeout, outage time.Duration
		want                 EventKind
	}{
		"default, short outage":      {outage: 4 * time.Second, want: Ended},
		"default, long outage":       {outage: 12 * time.Second, want: Unrecorded},
		"short CloseTimeout":         {closeTimeout: time.Second, outage: 4 * time.Second, want: Ended},
		"long CloseTimeout":          {closeTimeout: 20 * time.Second, outage: 12 * time.Second, want: Ended},
		"outage beyond CloseTimeout": {closeTimeout: 20 * time.Second, outage: 22 * time.Second, want: Unrecorded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var got []EventKind
				j, link := stallableJob(t, c.closeTimeout, &Options{Every: time.Minute, Notify: func(e Event) {
					if e.Kind == Ended || e.Kind == Unrecorded {
						got = append(got, e.Kind)
					}
				}})
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				require.ErrorIs(t, j.Run(ctx, func(context.Context, *Run) error {
					link.StallBoth()
					time.AfterFunc(c.outage, link.Resume)
					stop()
					return nil
				}), context.Canceled)
				require.Equal(t, []EventKind{c.want}, got)
			})
		})
	}
}

// Replies stop after each request on the way to a run, until the lock has long been lost. One of them is that to the claim.
func TestTickSurvivesOutage(t *testing.T) {
	t.Run("alone", func(t *testing.T) { testTickSurvivesOutage(t, false) })
	t.Run("standby", func(t *testing.T) { testTickSurvivesOutage(t, true) })
}

func testTickSurvivesOutage(t *testing.T, standby bool) {
	for before, stalled := int32(1), true; stalled && !t.Failed(); before++ {
		synctest.Test(t, func(t *testing.T) {
			server, link, tick := memory.NewServer(), new(memory.Link), time.Now().Add(time.Hour)
			var requests, runs atomic.Int32
			trace := &recipes.Trace{Requested: func(_ context.Context, r recipes.RequestInfo) {
				if r.Op != "renew" && !time.Now().Before(tick) && requests.Add(1) == before {
					link.StallReplies()
					time.AfterFunc(10*time.Minute, link.Resume)
				}
			}}
			ctx, stop := context.WithTimeout(t.Context(), 90*time.Minute)
			defer stop()
			var processes sync.WaitGroup
			start := func(opts *memory.Options) {
				client, err := memory.Open(server, opts)
				require.NoError(t, err)
				j, err := New(client, "reports", &Options{Every: time.Hour, Notify: func(Event) {}})
				require.NoError(t, err)
				processes.Go(func() {
					defer client.Close()
					assert.ErrorIs(t, j.Run(ctx, func(context.Context, *Run) error {
						runs.Add(1)
						stalled = time.Now().After(tick)
						return nil
					}), context.DeadlineExceeded)
				})
				synctest.Wait()
			}
			start(&memory.Options{TTL: 4 * time.Minute, Link: link, Client: recipes.ClientOptions{Trace: trace}})
			if standby {
				start(nil)
			}
			processes.Wait()
			require.EqualValues(t, 1, runs.Load(), "outage after %d requests", before)
			require.True(t, stalled || before > 2, "the outages should have delayed the run")
		})
	}
}

// A tick that passes while an outage delays the start of a run is not the run's fault.
func TestOverrunAfterStalledClaim(t *testing.T) {
	for name, c := range map[string]struct {
		runTime  time.Duration
		overruns int
	}{
		"short run": {runTime: time.Second},
		"long run":  {runTime: 11 * time.Second, overruns: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				overruns := make(chan Event, 8)
				j, link := stallableJob(t, time.Minute, &Options{Every: 10 * time.Second, Overrun: func(e Event) { overruns <- e }})
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				runs := 0
				require.ErrorIs(t, j.Run(ctx, func(context.Context, *Run) error {
					runs++
					if runs == 1 { // stall from before the next tick until after the one that follows it
						time.AfterFunc(9*time.Second, link.StallBoth)
						time.AfterFunc(22*time.Second, link.Resume)
						return nil
					}
					time.Sleep(c.runTime)
					stop()
					return nil
				}), context.Canceled)
				require.Len(t, overruns, c.overruns)
			})
		})
	}
}

func TestUndoneClaimIsTheOnlyChange(t *testing.T) {
	t.Parallel()
	own, other := Attempt{Tick: time.Unix(60, 0), Attempt: 1, Token: 7}, Attempt{Tick: time.Unix(60, 0), Attempt: 2, Token: 8}
	c := claim{attempt: own, before: record{Token: 7, Write: 10}}
	for name, r := range map[string]record{
		"another holder's claim": {Token: 8, Write: 11, Current: &other},
		"a retry":                {Token: 8, Write: 12, Current: &other, Last: &own},
		"a later skip":           {Token: 8, Write: 13, Last: &own},
	} {
		_, err := c.undo(r)
		require.ErrorIs(t, err, errNoChange, name)
	}
	undone, err := c.undo(record{Token: 8, Write: 12, Last: &own})
	require.NoError(t, err)
	require.Equal(t, record{Token: 8, Write: 14}, undone)
}
