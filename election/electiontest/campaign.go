package electiontest

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testOneLeader checks that competing candidates lead one at a time, with increasing terms.
func testOneLeader(t *testing.T, env *suite.Env) {
	const candidates, turns = 5, 6
	var leading atomic.Int32
	var last atomic.Uint64
	var wg sync.WaitGroup
	for range candidates {
		_, e := newCandidate(t, env, "")
		wg.Go(func() {
			for range turns {
				lead, err := e.Campaign(context.Background(), "")
				if !assert.NoError(t, err) {
					return
				}
				if n := leading.Add(1); n != 1 {
					t.Errorf("%d leaders", n)
				}
				if before := last.Swap(lead.Term()); before >= lead.Term() {
					t.Errorf("term %d after %d", lead.Term(), before)
				}
				leader, err := e.Leader(context.Background())
				if err != nil || leader.Term != lead.Term() {
					t.Errorf("during term %d, Leader returned %+v, %v", lead.Term(), leader, err)
				}
				leading.Add(-1)
				assert.NoError(t, lead.Resign(context.Background()))
			}
		})
	}
	wg.Wait()
}

// testCost checks the cost of an uncontended term: three commits to join the wait queue, publish the election and
// leave, and one read of the queue to compare priorities.
func testCost(t *testing.T, env *suite.Env) {
	const cycles = 20
	_, e := newCandidate(t, env, "")
	resign(t, elect(t, e, "")) // warm up: open the session and create any persistent nodes
	before, start := env.Server.Cost(t), time.Now()
	long := 0 // a leader that lasts for 100 ms watches its entry
	for range cycles {
		began := time.Now()
		resign(t, elect(t, e, "x"))
		if time.Since(began) >= 100*time.Millisecond {
			long++
		}
	}
	cost := env.Server.Cost(t).Sub(before)
	t.Logf("%d campaigns and resignations: %+v", cycles, cost)
	require.Equal(t, 3*cycles, cost.Commits, "commits")
	const once = 3 // the session may start watching its inbox during the measurement
	// The client looks up the freezes every two seconds, which takes some stores two reads.
	freezeReads := 2 * int(time.Since(start)/(2*time.Second))
	require.LessOrEqual(t, cost.Reads, cycles+once+freezeReads+2*long, "reads")
	require.LessOrEqual(t, cost.Watches, once+long, "watches")
	require.LessOrEqual(t, cost.Events, 2*long, "events")
}

func testResign(t *testing.T, env *suite.Env) {
	ctx := testwait.Context(t)
	ca, a := newCandidate(t, env, "a")
	_, b := newCandidate(t, env, "b")
	requireNoLeader(t, a)
	first := elect(t, a, "at a")
	require.Equal(t, name, first.Name())
	require.NotEmpty(t, first.SessionID())
	leader := currentLeader(t, b)
	require.Equal(t, "at a", leader.Value)
	require.Equal(t, "a", leader.Owner.Label)
	require.Equal(t, first.Owner(), leader.Owner)
	require.Equal(t, first.SessionID(), leader.Session)
	require.Equal(t, first.Term(), leader.Term)
	require.WithinDuration(t, time.Now(), leader.Since, testwait.Timeout)
	require.True(t, first.Deadline().After(time.Now()))

	next := startCampaign(ctx, b, "at b")
	suite.WaitForEntries(t, ca, name, 2)
	require.NoError(t, first.Proclaim(ctx, "still a"))
	leader = currentLeader(t, b)
	require.Equal(t, "still a", leader.Value)
	locks, err := ca.Objects(ctx, recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, locks, 1)
	require.Equal(t, recipes.KindElection, locks[0].Kind)
	seen, ok := election.LeaderOf(locks[0])
	require.True(t, ok)
	require.Equal(t, leader, seen)
	require.Equal(t, `led by `+leader.Owner.String()+`, "still a"`, election.Summary(locks[0]))
	candidates := election.Candidates(locks[0])
	require.Len(t, candidates, 2)
	require.True(t, candidates[0].Leads)
	require.False(t, candidates[1].Leads)

	require.True(t, next.Waiting())
	asked := make(chan error, 1)
	go func() { asked <- ca.Ask(ctx, name, "a new version") }()
	select {
	case request := <-first.Asked():
		require.Equal(t, "a new version", request.Why)
	case <-ctx.Done():
		t.Fatal("the leader did not receive the release request")
	}
	require.NoError(t, first.Context().Err(), "a release request should not end the term")
	resign(t, first)
	resign(t, first)
	require.NoError(t, <-asked)
	require.ErrorIs(t, context.Cause(first.Context()), election.ErrResigned)
	require.ErrorIs(t, first.Proclaim(ctx, "late"), election.ErrResigned)
	require.False(t, first.Go(func(context.Context) { t.Error("Go ran a function after Resign") }))
	second := next.Granted(t)
	require.Greater(t, second.Term(), first.Term())
	require.Equal(t, "at b", currentLeader(t, a).Value)
	resign(t, second)
	requireNoLeader(t, a)
}

func testExpiredLeader(t *testing.T, env *suite.Env) {
	quiet.AwaitsNotice(t, env.Server)
	var events recipetest.Heard
	ca := env.Client(t, recipetest.Options{Label: "a", Trace: events.Trace()})
	a := newElection(t, ca, nil)
	cb, b := newCandidate(t, env, "b")
	first := elect(t, a, "")
	events.Expect(t, "waiting: election e/1", "session opened: true", "granted: election e/1")
	next := startCampaign(testwait.Context(t), b, "")
	suite.WaitForEntries(t, cb, name, 2)
	env.Server.Expire(t, ca.SessionID())
	testwait.Await(t, first.Context().Done(), "the leader to detect that its session expired")
	require.ErrorIs(t, context.Cause(first.Context()), recipes.ErrLost)
	second := next.Granted(t)
	require.ErrorIs(t, first.Proclaim(testwait.Context(t), "late"), recipes.ErrLost)
	require.ErrorIs(t, first.Resign(testwait.Context(t)), recipes.ErrLost)
	events.Expect(t, "lost: election e/1: lost (span of e/1)", "session ended: lost")
	require.NoError(t, second.Context().Err())
	require.Equal(t, second.Term(), currentLeader(t, a).Term)
	again := startCampaign(testwait.Context(t), a, "") // the client opens a new session
	suite.WaitForEntries(t, cb, name, 2)
	resign(t, second)
	third := again.Granted(t)
	require.Greater(t, third.Term(), second.Term())
	resign(t, third)
}

// testLossPrecedesTakeover stalls the leader's link. The leader must detect the loss before the next one is elected.
func testLossPrecedesTakeover(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	link := env.Server.Link(t)
	a := newElection(t, env.Client(t, recipetest.Options{TTL: suite.ShortTTL, Link: link}), nil)
	cb, b := newCandidate(t, env, "b")
	first := elect(t, a, "")
	next := startCampaign(testwait.Context(t), b, "")
	suite.WaitForEntries(t, cb, name, 2)
	link.StallBoth()
	lost := testwait.LossTime(first.Context(), first.Deadline)
	second := next.Granted(t)
	require.True(t, next.At.After(lost), "the next leader was elected before the first detected its loss")
	link.Resume()
	require.ErrorIs(t, first.Resign(testwait.Context(t)), recipes.ErrLost)
	resign(t, second)
}

func testExpiredCandidate(t *testing.T, env *suite.Env) {
	quiet.AwaitsNotice(t, env.Server)
	ca, a := newCandidate(t, env, "a")
	cb, b := newCandidate(t, env, "b")
	lead := elect(t, a, "")
	waiter := startCampaign(testwait.Context(t), b, "")
	suite.WaitForEntries(t, ca, name, 2)
	suite.FlushRequests(t, cb)
	env.Server.Expire(t, cb.SessionID())
	require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrLost)
	require.Nil(t, waiter.Hold)
	suite.WaitForEntries(t, ca, name, 1)
	resign(t, lead)
}

// testExpiredBeforeElection expires a partitioned candidate's session, and then the leader resigns. The candidate must
// not consider itself elected when it reconnects.
func testExpiredBeforeElection(t *testing.T, env *suite.Env) {
	link := env.Server.Link(t)
	ca, a := newCandidate(t, env, "a")
	cb := env.Client(t, recipetest.Options{Link: link})
	b := newElection(t, cb, nil)
	lead := elect(t, a, "")
	waiter := startCampaign(testwait.Context(t), b, "")
	suite.WaitForEntries(t, ca, name, 2)
	suite.FlushRequests(t, cb)
	id := cb.SessionID()
	link.StallBoth()
	env.Server.Expire(t, id)
	suite.WaitForEntries(t, ca, name, 1)
	resign(t, lead)
	link.Resume()
	require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrLost)
	require.Nil(t, waiter.Hold)
	requireNoLeader(t, a)
	resign(t, elect(t, b, ""))
}

// testEntryDeleted deletes the leader's entry directly in the store, while its session stays alive.
func testEntryDeleted(t *testing.T, env *suite.Env) {
	ca, a := newCandidate(t, env, "a")
	_, b := newCandidate(t, env, "b")
	first := elect(t, a, "")
	next := startCampaign(testwait.Context(t), b, "b")
	suite.WaitForEntries(t, ca, name, 2)
	env.Server.Remove(t, env.Root, name)
	second := next.Granted(t)
	require.ErrorIs(t, first.Proclaim(testwait.Context(t), "late"), recipes.ErrLost)
	require.ErrorIs(t, first.Resign(testwait.Context(t)), recipes.ErrLost)
	require.Equal(t, "b", currentLeader(t, a).Value)
	resign(t, second)
}

func testCanceledCampaign(t *testing.T, env *suite.Env) {
	ca, a := newCandidate(t, env, "a")
	cb, b := newCandidate(t, env, "b")
	lead := elect(t, a, "")
	ctx, cancel := context.WithCancel(testwait.Context(t))
	waiter := startCampaign(ctx, b, "")
	suite.WaitForEntries(t, ca, name, 2)
	suite.FlushRequests(t, cb)
	cancel()
	require.ErrorIs(t, waiter.Wait(t).Err, context.Canceled)
	require.Nil(t, waiter.Hold)
	suite.WaitForEntries(t, ca, name, 1)
	if err := lead.Resign(ctx); err != nil { // the resignation continues in the background
		require.ErrorIs(t, err, context.Canceled)
	}
	suite.WaitForEntries(t, ca, name, 0)
	for i := range 10 {
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(i)*2*time.Millisecond)
		lead, err := b.Campaign(ctx, "")
		cancel()
		if err == nil {
			resign(t, lead)
		} else {
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		suite.WaitForEntries(t, ca, name, 0)
	}
}

func testLostReplies(t *testing.T, env *suite.Env) {
	link := env.Server.Link(t)
	a := newElection(t, env.Client(t, recipetest.Options{Link: link}), nil)
	_, observer := newCandidate(t, env, "")
	resign(t, elect(t, a, "")) // opens the session
	var last uint64
	for _, value := range []string{"1", "2", "3"} {
		link.LoseReply()
		lead := elect(t, a, value)
		require.Greater(t, lead.Term(), last)
		last = lead.Term()
		link.LoseReply()
		require.NoError(t, lead.Proclaim(testwait.Context(t), value+"'"))
		require.Equal(t, value+"'", currentLeader(t, observer).Value)
		link.LoseReply()
		resign(t, lead)
		requireNoLeader(t, observer)
	}
}

// testFailuresWhileWaiting breaks a candidate's link just as the leader resigns. The candidate must still be elected.
func testFailuresWhileWaiting(t *testing.T, env *suite.Env) {
	link := env.Server.Link(t)
	ca, a := newCandidate(t, env, "a")
	b := newElection(t, env.Client(t, recipetest.Options{Link: link}), nil)
	for i := range 6 {
		lead := elect(t, a, "")
		next := startCampaign(testwait.Context(t), b, "")
		suite.WaitForEntries(t, ca, name, 2)
		if i%2 == 0 {
			link.Cut()
		} else {
			link.LoseReply()
		}
		resign(t, lead)
		successor := next.Granted(t)
		require.Greater(t, successor.Term(), lead.Term())
		resign(t, successor)
		suite.WaitForEntries(t, ca, name, 0)
	}
}

// testDrain checks that no other candidate is elected until a resigning leader's work has returned.
func testDrain(t *testing.T, env *suite.Env) {
	ca, a := newCandidate(t, env, "a")
	_, b := newCandidate(t, env, "b")
	lead := elect(t, a, "")
	next := startCampaign(testwait.Context(t), b, "")
	suite.WaitForEntries(t, ca, name, 2)
	var working atomic.Int32
	stop := make(chan struct{})
	for range 3 {
		working.Add(1)
		require.True(t, lead.Go(func(ctx context.Context) {
			<-ctx.Done()
			<-stop
			working.Add(-1)
		}))
	}
	resigned := make(chan error, 1)
	go func() { resigned <- lead.Resign(testwait.Context(t)) }()
	testwait.Await(t, lead.Context().Done(), "the leader's context to be canceled")
	leader := currentLeader(t, b)
	require.Equal(t, lead.Term(), leader.Term, "the leader should remain elected while it drains")
	suite.FlushRequests(t, ca)
	require.True(t, next.Waiting())
	close(stop)
	successor := next.Granted(t)
	require.Zero(t, working.Load(), "the work should have returned before the next election")
	require.NoError(t, <-resigned)
	resign(t, successor)
}

// testDrainInTheBackground checks that a resignation completes even if Resign returns before the work does.
func testDrainInTheBackground(t *testing.T, env *suite.Env) {
	ca, a := newCandidate(t, env, "a")
	_, b := newCandidate(t, env, "b")
	lead := elect(t, a, "")
	stop := make(chan struct{})
	require.True(t, lead.Go(func(context.Context) { <-stop }))
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	require.ErrorIs(t, lead.Resign(ctx), context.Canceled)
	next := startCampaign(testwait.Context(t), b, "")
	suite.WaitForEntries(t, ca, name, 2)
	require.True(t, next.Waiting())
	close(stop)
	successor := next.Granted(t)
	resign(t, lead)
	resign(t, successor)
}

// testSameProcess checks candidates that share a client.
func testSameProcess(t *testing.T, env *suite.Env) {
	c, a := newCandidate(t, env, "a")
	b := newElection(t, c, &election.Options{Label: "b"})
	first := elect(t, a, "")
	_, err := a.Campaign(first.Context(), "")
	require.ErrorIs(t, err, recipes.ErrDeadlock)
	next, another := startCampaign(testwait.Context(t), b, ""), startCampaign(testwait.Context(t), b, "")
	suite.WaitForEntries(t, c, name, 3)
	resign(t, first)
	testwait.Eventually(t, "one of the two candidates to be elected", func() bool { return next.Waiting() != another.Waiting() })
	if next.Waiting() {
		next, another = another, next
	}
	require.NoError(t, next.Err)
	require.Equal(t, "b", currentLeader(t, a).Owner.Label)
	resign(t, next.Hold)
	require.NoError(t, another.Wait(t).Err)
	require.Greater(t, another.Hold.Term(), next.Hold.Term())
	resign(t, another.Hold)
}

func testPriority(t *testing.T, env *suite.Env) {
	c := env.Client(t, recipetest.Options{})
	lead := elect(t, newElection(t, c, &election.Options{Priority: -1}), "leads already")
	var waiting []*campaign
	var events [4]recipetest.Heard
	for i, priority := range []int{0, 0, 5, 2} {
		e := newElection(t, env.Client(t, recipetest.Options{Trace: events[i].Trace()}), &election.Options{Priority: priority})
		waiting = append(waiting, startCampaign(testwait.Context(t), e, ""))
		suite.WaitForEntries(t, c, name, i+2)
	}
	require.NoError(t, lead.Context().Err(), "a higher priority should not preempt the leader")
	last := lead
	for _, i := range []int{2, 3} {
		resign(t, last)
		last = waiting[i].Granted(t)
	}
	require.True(t, waiting[0].Waiting() && waiting[1].Waiting())
	resign(t, last)
	testwait.Eventually(t, "one of the two remaining candidates to be elected", func() bool { return waiting[0].Waiting() != waiting[1].Waiting() })
	for _, i := range []int{0, 1, 0} {
		if !waiting[i].Waiting() {
			resign(t, waiting[i].Granted(t))
			waiting[1-i].Wait(t)
		}
	}
	suite.WaitForEntries(t, c, name, 0)
	for i := range 2 { // acquiring the lock only to yield it is not traced as a term
		events[i].Expect(t, "waiting: election e/1", "session opened: true", "granted: election e/1", "released: election e/1 (span of e/1)")
	}
}

// testPriorityAfterFreeze checks that the first candidate to return from a freeze yields to those that have yet to return.
func testPriorityAfterFreeze(t *testing.T, env *suite.Env) {
	ctx, operator := testwait.Context(t), env.Client(t, recipetest.Options{})
	_, err := operator.Freeze(ctx, name, nil)
	require.NoError(t, err)
	var waiting []*campaign
	for i, priority := range []int{0, 1, 0, 0, 10} {
		e := newElection(t, env.Client(t, recipetest.Options{}), &election.Options{Priority: priority, Label: "replica"})
		waiting = append(waiting, startCampaign(ctx, e, "address"))
		testwait.Eventually(t, "the candidate to wait for the freeze", func() bool {
			objects, err := operator.Objects(ctx, recipes.Filter{Name: name})
			return err == nil && len(objects) == 1 && len(objects[0].Entries) == i+1 && objects[0].Entries[0].Frozen() != nil
		})
	}
	_, err = operator.Unfreeze(ctx, name, "")
	require.NoError(t, err)
	testwait.Eventually(t, "a leader", func() bool { return slices.ContainsFunc(waiting, func(c *campaign) bool { return !c.Waiting() }) })
	require.False(t, waiting[4].Waiting(), "the highest priority should be elected")
	leader := currentLeader(t, newElection(t, operator, nil))
	require.Equal(t, "replica address", leader.Owner.Label+" "+leader.Value)
	resign(t, waiting[4].Granted(t))
	waiting[1].Granted(t)
}

func testInvalid(t *testing.T, env *suite.Env) {
	c := env.Client(t, recipetest.Options{})
	_, err := election.New(c, "", nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	e := newElection(t, c, nil)
	require.Equal(t, name, e.Name())
	for _, value := range []string{"\xff", strings.Repeat("x", 9<<10)} {
		_, err = e.Campaign(testwait.Context(t), value)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	lead := elect(t, e, strings.Repeat("\n", 8<<10))
	require.ErrorIs(t, lead.Proclaim(testwait.Context(t), "\xff"), recipes.ErrInvalid)
	resign(t, lead)
	require.ErrorIs(t, election.Run(testwait.Context(t), e, nil, nil), recipes.ErrInvalid)
	work := func(context.Context, *election.Lead) error { return nil }
	require.ErrorIs(t, election.Run(testwait.Context(t), e, work, &election.RunOptions{Pause: -1}), recipes.ErrInvalid)
}
