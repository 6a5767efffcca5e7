package electiontest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// An observer records an election's views in the background.
type observer struct {
	mu    sync.Mutex
	views []election.View
}

// observe records e's views until the test ends.
func observe(t testing.TB, e *election.Election) *observer {
	o, done := &observer{}, make(chan struct{})
	t.Cleanup(func() { testwait.Await(t, done, "the observer to stop") })
	go func() {
		defer close(done)
		for view, err := range e.Observe(t.Context()) {
			assert.NoError(t, err)
			o.mu.Lock()
			o.views = append(o.views, view)
			o.mu.Unlock()
		}
	}()
	return o
}

// all returns the views observed so far.
func (o *observer) all() []election.View {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.views[:len(o.views):len(o.views)]
}

// last returns the most recent view.
func (o *observer) last() election.View {
	views := o.all()
	if len(views) == 0 {
		return election.View{}
	}
	return views[len(views)-1]
}

// describe formats views as in "vacant, led by a: x".
func describe(views ...election.View) string {
	var all []string
	for _, v := range views {
		text := v.State.String()
		if v.State == election.Led {
			text += " by " + v.Leader.Owner.Label + ": " + v.Leader.Value
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

// waitFor waits until the description of the most recent view is want.
func (o *observer) waitFor(t testing.TB, want string) {
	t.Helper()
	testwait.Eventually(t, "the observer to show "+want, func() bool { return describe(o.last()) == want })
}

func testObserve(t *testing.T, env *suite.Env) {
	ca, a := newCandidate(t, env, "a")
	cb, b := newCandidate(t, env, "b")
	_, e := newCandidate(t, env, "")
	o := observe(t, e)
	o.waitFor(t, "vacant")
	first := elect(t, a, "1")
	o.waitFor(t, "led by a: 1")
	require.Equal(t, first.Term(), o.last().Leader.Term)
	next := startCampaign(testwait.Context(t), b, "3")
	suite.WaitForEntries(t, ca, name, 2)
	require.NoError(t, first.Proclaim(testwait.Context(t), "2"))
	o.waitFor(t, "led by a: 2")
	_, another := newCandidate(t, env, "")
	late := observe(t, another)
	late.waitFor(t, "led by a: 2")
	resign(t, first)
	second := next.Granted(t)
	o.waitFor(t, "led by b: 3")
	late.waitFor(t, "led by b: 3") // wait, or the observer might skip this state
	require.Equal(t, second.Term(), o.last().Leader.Term)
	require.Equal(t, second.SessionID(), o.last().Leader.Session)
	env.Server.Expire(t, cb.SessionID())
	o.waitFor(t, "vacant")
	late.waitFor(t, "vacant")
	require.Equal(t, "vacant, led by a: 1, led by a: 2, vacant, led by b: 3, vacant", describe(o.all()...))
	require.Equal(t, "led by a: 2, vacant, led by b: 3, vacant", describe(late.all()...))
}

// testObserveUngranted checks that an entry at the front of the wait queue is not reported as the leader unless it is a
// candidate that has confirmed its election.
func testObserveUngranted(t *testing.T, env *suite.Env) {
	ca, a := newCandidate(t, env, "a")
	cb, b := newCandidate(t, env, "b")
	o := observe(t, b)
	o.waitFor(t, "vacant")
	m, err := ca.Mutex(name, nil)
	require.NoError(t, err)
	hold, err := m.Lock(testwait.Context(t))
	require.NoError(t, err)
	require.NoError(t, hold.Publish(testwait.Context(t), map[string]any{"lead": map[string]string{"term": "1", "value": "no"}}))
	link := env.Server.Link(t)
	stalled := newElection(t, env.Client(t, recipetest.Options{Link: link, Label: "stalled"}), nil)
	campaign := startCampaign(testwait.Context(t), stalled, "stalled")
	suite.WaitForEntries(t, cb, name, 2)
	link.StallBoth() // the candidate can't learn that it has reached the front
	require.NoError(t, hold.Unlock(testwait.Context(t)))
	suite.WaitForEntries(t, cb, name, 1)
	requireNoLeader(t, a)
	require.Equal(t, "vacant", describe(o.all()...))
	link.Resume()
	lead := campaign.Granted(t)
	o.waitFor(t, "led by stalled: stalled")
	require.Equal(t, "vacant, led by stalled: stalled", describe(o.all()...))
	resign(t, lead)
	o.waitFor(t, "vacant")
}

// testObserveAfterDisconnect changes the leader while an observer is disconnected. After reconnecting, the observer
// must report the current state.
func testObserveAfterDisconnect(t *testing.T, env *suite.Env) {
	link := env.Server.Link(t)
	_, a := newCandidate(t, env, "a")
	_, b := newCandidate(t, env, "b")
	o := observe(t, newElection(t, env.Client(t, recipetest.Options{Link: link}), nil))
	for i, e := range []*election.Election{a, b, a} {
		lead := elect(t, e, fmt.Sprint(i))
		o.waitFor(t, describe(election.View{State: election.Led, Leader: currentLeader(t, e)}))
		link.StallReplies()
		require.NoError(t, lead.Proclaim(testwait.Context(t), "unobserved"))
		resign(t, lead)
		between := elect(t, e, "between")
		link.Cut()
		resign(t, between)
		link.Resume()
		o.waitFor(t, "vacant")
	}
	var term uint64
	for i, view := range o.all() {
		if view.State != election.Led {
			continue
		}
		require.GreaterOrEqual(t, view.Leader.Term, term, "stale leader in %s", describe(o.all()...))
		if view.Leader.Term > term && i > 0 {
			require.NotEqual(t, election.Led, o.all()[i-1].State, "two leaders in a row in %s", describe(o.all()...))
		}
		term = view.Leader.Term
	}
}

// testObserveManyChanges changes the leader faster than an observer can follow. Terms must never decrease, Vacant must
// separate any two leaders, and the final state must be reported.
func testObserveManyChanges(t *testing.T, env *suite.Env) {
	const candidates, turns = 3, 8
	_, e := newCandidate(t, env, "")
	o := observe(t, e)
	granted := map[uint64]bool{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range candidates {
		_, e := newCandidate(t, env, "")
		wg.Go(func() {
			for range turns {
				lead, err := e.Campaign(context.Background(), "")
				if !assert.NoError(t, err) {
					return
				}
				mu.Lock()
				granted[lead.Term()] = true
				mu.Unlock()
				assert.NoError(t, lead.Proclaim(context.Background(), "again"))
				assert.NoError(t, lead.Resign(context.Background()))
			}
		})
	}
	wg.Wait()
	last := elect(t, e, "last")
	granted[last.Term()] = true
	o.waitFor(t, "led by : last")
	views := o.all()
	var term uint64
	for i, view := range views {
		if view.State != election.Led {
			continue
		}
		require.True(t, granted[view.Leader.Term], "term %d was never granted", view.Leader.Term)
		if view.Leader.Term != term {
			require.Greater(t, view.Leader.Term, term)
			require.True(t, i == 0 || views[i-1].State == election.Vacant)
		}
		term = view.Leader.Term
	}
	resign(t, last)
	o.waitFor(t, "vacant")
	lock, err := env.Client(t, recipetest.Options{}).Inspect(testwait.Context(t), name)
	require.NoError(t, err)
	require.Empty(t, lock.Entries, "no entries should remain")
}
