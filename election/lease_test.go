package election_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// newLeaseElection returns an election with its own client of a lease store.
func newLeaseElection(t *testing.T, server *memory.LeaseServer, link *memory.Link) *election.Election {
	t.Helper()
	c, err := memory.OpenLeases(server, &memory.LeaseOptions{
		Link: link, Lease: recipes.LeaseOptions{TTL: time.Second, Poll: 10 * time.Millisecond},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	e, err := election.NewOnLeases(c, "leader", nil)
	require.NoError(t, err)
	return e
}

func TestFailoverOnLeaseStore(t *testing.T) {
	server, link := &memory.LeaseServer{}, &memory.Link{}
	a, b, observer := newLeaseElection(t, server, link), newLeaseElection(t, server, nil), newLeaseElection(t, server, nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := observer.Leader(ctx)
	require.ErrorIs(t, err, election.ErrNoLeader)

	views := make(chan election.View, 100)
	var observing sync.WaitGroup
	watching, stop := context.WithCancel(ctx)
	observing.Go(func() {
		for v, err := range observer.Observe(watching) {
			if err != nil {
				t.Error(err)
			}
			views <- v
		}
	})
	defer observing.Wait()
	defer stop()
	waitForView := func(s election.State, value string) {
		t.Helper()
		for {
			select {
			case v := <-views:
				if v.State == s && v.Leader.Value == value {
					return
				}
			case <-ctx.Done():
				t.Fatalf("timed out waiting for view %v with value %q", s, value)
			}
		}
	}
	waitForView(election.Vacant, "")

	first, err := a.Campaign(ctx, "one")
	require.NoError(t, err)
	waitForView(election.Led, "one")
	require.NoError(t, first.Proclaim(ctx, "two"))
	waitForView(election.Led, "two")
	leader, err := observer.Leader(ctx)
	require.NoError(t, err)
	require.Equal(t, first.Term(), leader.Term)

	// A partitioned leader detects the loss before the next one is elected.
	next := make(chan *election.Lead, 1)
	var elected time.Time
	var campaign sync.WaitGroup
	campaign.Go(func() {
		lead, err := b.Campaign(ctx, "three")
		if err != nil {
			t.Error(err)
		}
		elected = time.Now()
		next <- lead
	})
	link.StallRequests()
	lost := testwait.LossTime(first.Context(), first.Deadline)
	second := <-next
	campaign.Wait()
	require.True(t, elected.After(lost), "the next leader was elected before the first detected its loss")
	link.Resume()
	require.ErrorIs(t, context.Cause(first.Context()), recipes.ErrLost)
	require.Greater(t, second.Term(), first.Term())
	waitForView(election.Led, "three")
	require.ErrorIs(t, first.Resign(ctx), recipes.ErrLost)
	require.NoError(t, second.Resign(ctx))
	waitForView(election.Vacant, "")
}

func TestWorkInheritsTraceContextOnLeaseStore(t *testing.T) {
	type span struct{}
	var events recipetest.Heard
	c, err := memory.OpenLeases(&memory.LeaseServer{}, &memory.LeaseOptions{Lease: recipes.LeaseOptions{Client: recipes.ClientOptions{
		Trace: recipes.JoinTraces(events.Trace(), &recipes.Trace{
			Granted: func(ctx context.Context, _ recipes.HoldInfo) context.Context {
				return context.WithValue(ctx, span{}, 1)
			},
		}),
	}}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	e, err := election.NewOnLeases(c, "leader", nil)
	require.NoError(t, err)
	require.NoError(t, election.Run(t.Context(), e, func(ctx context.Context, lead *election.Lead) error {
		require.Equal(t, 1, ctx.Value(span{}))
		require.True(t, lead.Go(func(ctx context.Context) {
			if ctx.Value(span{}) != 1 {
				t.Error("the context passed by Go lacks the Trace's value")
			}
		}))
		return nil
	}, nil))
	events.Expect(t, "waiting: election leader", "granted: election leader", "released: election leader (span of leader)")
}

func TestNewOnLeasesRejectsInvalidInput(t *testing.T) {
	c, err := memory.OpenLeases(&memory.LeaseServer{}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	_, err = election.NewOnLeases(c, "", nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = election.NewOnLeases(c, "a", &election.Options{Priority: 1})
	require.ErrorIs(t, err, recipes.ErrInvalid)
}
