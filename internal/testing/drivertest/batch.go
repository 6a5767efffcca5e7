package drivertest

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// batchQueues returns n queues of the current round. It skips the test if the subject has no batches.
func (f *fixture) batchQueues(n int) (queues []driver.Queue) {
	if !f.subject.session.Batches(f.queue) {
		f.t.Skip("the session has no batches")
	}
	for i := range n {
		queues = append(queues, driver.Queue{Space: driver.SpaceLock, Name: fmt.Sprint(f.queue.Name, ".", i)})
	}
	return queues
}

// A member is the result of entering one queue of a batch.
type member struct {
	own   driver.Entry
	ahead *driver.Entry
}

// enterBatch enters queues as package recipes does. Each entry's value is the name of its queue.
func (f *fixture) enterBatch(queues []driver.Queue) (members []member) {
	var entries []driver.Entry
	for _, q := range queues {
		entries = append(entries, driver.Entry{Queue: q, Value: []byte(q.Name)})
	}
	for len(members) < len(entries) {
		outcomes, err := f.subject.session.EnterBatch(f.ctx, entries[len(members):])
		if err != nil {
			outcomes = []batch.Entered{batch.Failed(err)}
		}
		for _, entered := range outcomes {
			own, ahead, err := entered(f.ctx)
			e := entries[len(members)]
			if errors.Is(err, batch.ErrDeclined) {
				own, ahead, err = f.subject.session.Enter(f.ctx, e.Queue, e.Value)
			}
			require.NoError(f.t, err, e.Queue.Name)
			members = append(members, member{own, ahead})
		}
	}
	return members
}

// requireLast checks that a member is the subject's only entry in its queue, and is directly behind the given entries.
func (f *fixture) requireLast(m member, ahead ...driver.Entry) {
	f.t.Helper()
	stored := f.list(m.own.Queue)
	require.Equal(f.t, ids(append(ahead, m.own)...), ids(stored...))
	last := stored[len(ahead)]
	require.Equal(f.t, m.own.Queue.Name, string(last.Value))
	require.Equal(f.t, last.Revision, m.own.Revision)
	require.Equal(f.t, last.Session, m.own.Session)
	if len(ahead) == 0 {
		require.Nil(f.t, m.ahead)
		return
	}
	require.False(f.t, m.own.Alone)
	require.NotNil(f.t, m.ahead)
	require.Equal(f.t, ahead[len(ahead)-1].ID, m.ahead.ID)
}

// testEnterBatch enters a new queue, one that has been emptied, a short one and a long one in one commit.
func testEnterBatch(t *testing.T, server Server) {
	f := newFixture(t, server)
	queues, ahead := f.batchQueues(4), make([][]driver.Entry, 4)
	f.leave(f.subject, f.enterAt(f.subject, queues[1]))
	for i, n := range map[int]int{2: 1, 3: 40} {
		for range n {
			ahead[i] = append(ahead[i], f.enterAt(f.rival, queues[i]))
		}
	}
	for first, want := range []int{2, 1, 0, 0} {
		n, err := f.subject.session.CountEmpty(f.ctx, queues[first:])
		require.NoError(t, err)
		require.Equal(t, want, n)
	}
	members := f.enterBatch(queues)
	for i, m := range members {
		f.requireLast(m, ahead[i]...)
		require.Equal(t, members[0].own.Revision, m.own.Revision)
		require.Equal(t, i < 2, m.own.Alone)
	}
	n, err := f.subject.session.CountEmpty(f.ctx, queues[:2])
	require.NoError(t, err)
	require.Zero(t, n, "the session's own entries count")
}

// testEnterBatchRaces checks that exactly one of two new entries is first, and that the race costs no member its place in the batch.
func testEnterBatchRaces(t *testing.T, server Server) {
	f := newFixture(t, server)
	f.interleave(func() {
		queues := f.batchQueues(3)
		var members []member
		var rivalAhead *driver.Entry
		f.race(func() { members = f.enterBatch(queues) }, func() {
			var err error
			_, rivalAhead, err = f.rival.session.Enter(f.ctx, queues[1], []byte("{}"))
			require.NoError(t, err)
		})
		require.NotEqual(t, rivalAhead == nil, members[1].ahead == nil, f.queue.Name)
		require.Len(t, f.list(queues[1]), 2)
		f.requireLast(members[0])
		f.requireLast(members[2])
		require.Equal(t, members[0].own.Revision, members[1].own.Revision)
	})
}

// testFaultyEnterBatch checks that each member gets exactly one entry, and overlooks no predecessor.
func testFaultyEnterBatch(t *testing.T, server Server) {
	eachFault(t, server, func(f *fixture, inject func(func())) {
		queues := f.batchQueues(2)
		holder := f.enterAt(f.rival, queues[1])
		var members []member
		inject(func() { members = f.enterBatch(queues) })
		f.requireLast(members[0])
		f.requireLast(members[1], holder)
	})
}

// testLeaveBatch checks that a broken entry affects no other member, and that waiters stay.
func testLeaveBatch(t *testing.T, server Server) {
	f := newFixture(t, server)
	queues := f.batchQueues(4)
	var own []driver.Entry
	for _, q := range queues {
		own = append(own, f.enterAt(f.subject, q))
	}
	f.leave(f.rival, f.only(queues[1]))
	waiter := f.enterAt(f.rival, queues[2])
	outcomes, err := f.subject.session.LeaveBatch(f.ctx, own)
	require.NoError(t, err)
	if errors.Is(outcomes[1], batch.ErrDeclined) {
		outcomes[1] = f.subject.session.Leave(f.ctx, own[1])
	}
	require.Equal(t, []error{nil, driver.ErrGone, nil, nil}, outcomes)
	require.Equal(t, waiter.ID, f.only(queues[2]).ID)
	require.Empty(t, append(f.list(queues[0]), f.list(queues[3])...))
}

// testFaultyLeaveBatch checks that an outcome is never a guess.
func testFaultyLeaveBatch(t *testing.T, server Server) {
	eachFault(t, server, func(f *fixture, inject func(func())) {
		queues := f.batchQueues(2)
		own := []driver.Entry{f.enterAt(f.subject, queues[0]), f.enterAt(f.subject, queues[1])}
		var outcomes []error
		var err error
		inject(func() { outcomes, err = f.subject.session.LeaveBatch(f.ctx, own) })
		require.NotErrorIs(f.t, err, driver.ErrGone)
		if errors.Is(err, batch.ErrDeclined) {
			outcomes = []error{err, err}
		}
		for i, outcome := range outcomes {
			if errors.Is(outcome, batch.ErrDeclined) {
				f.only(queues[i])
			} else {
				require.NoError(f.t, outcome)
				require.Empty(f.t, f.list(queues[i]))
			}
		}
	})
}
