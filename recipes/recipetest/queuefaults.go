package recipetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// testQueueAckAfterLoss checks that Ack fails for a worker that has not yet detected that its item was redelivered.
func testQueueAckAfterLoss(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.server.Link(t)
	a, b := env.client(t, Options{Link: link, TTL: mediumTTL}), env.client(t, Options{})
	qa, qb := workQueue[string](t, a, nil), workQueue[string](t, b, nil)
	put(t, qb, "hard", nil)
	item := take(t, qa)
	id := a.SessionID()
	link.StallBoth()
	env.server.Expire(t, id)
	again := take(t, qb)
	require.ErrorIs(t, item.Ack(item.Context()), recipes.ErrLost, "the claim is lost while the server is unreachable")
	result := make(chan error, 1)
	go func() { result <- item.Ack(context.Background()) }()
	link.Resume()
	require.ErrorIs(t, <-result, recipes.ErrLost)
	list := listItems(t, qb)
	require.Len(t, list, 1, "the late Ack changed nothing")
	require.NotNil(t, list[0].Worker)
	ack(t, again)
	require.Zero(t, queueLen(t, qb))
}

// testQueueAckAfterAnothersAck checks that a worker whose Ack has an unknown outcome does not mistake another
// worker's Ack for its own.
func testQueueAckAfterAnothersAck(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.server.Link(t)
	a, b := env.client(t, Options{Link: link, TTL: mediumTTL}), env.client(t, Options{})
	qa, qb := workQueue[string](t, a, nil), workQueue[string](t, b, nil)
	put(t, qb, "hard", nil)
	item := take(t, qa)
	id := a.SessionID()
	link.StallRequests()
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, item.Ack(ctx), recipes.ErrUnavailable)
	env.server.Expire(t, id)
	ack(t, take(t, qb))
	await(t, item.Context().Done(), "the claim to be lost")
	link.Cut()
	link.Resume()
	require.ErrorIs(t, item.Ack(testContext(t)), recipes.ErrLost)
	require.Zero(t, queueLen(t, qb))
}

// testQueueLostReply loses a reply to each of Put, Take and Ack.
func testQueueLostReply(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	q, observer := workQueue[int](t, env.client(t, Options{Link: link}), nil), workQueue[int](t, env.client(t, Options{}), nil)
	put(t, q, -1, nil)
	ack(t, take(t, q))             // opens the session
	const rounds = faultRounds / 3 // each loses three replies
	overlooked := 0
	for i := range rounds {
		link.LoseReply()
		// The lost reply can be an earlier one, such as that to preparing a statement, and then the write is never sent.
		if id, err := q.Put(testContext(t), i, nil); err != nil {
			require.ErrorIs(t, err, recipes.ErrUnavailable)
			retried, err := q.Add(testContext(t), i, &recipes.PutOptions{ID: id})
			require.NoError(t, err)
			if !retried.Added {
				overlooked++
			}
		}
		require.Equal(t, 1, queueLen(t, observer), "the retry does not duplicate the item")
		link.LoseReply()
		item := take(t, q)
		require.Equal(t, i, item.Value)
		require.Equal(t, 1, item.Attempt())
		link.LoseReply()
		ack(t, item)
		require.Zero(t, queueLen(t, observer))
	}
	// A slow server can apply a write after Put has looked for it, but not every time.
	require.Less(t, overlooked, rounds, "Put must find out that a write with a lost reply was applied")
}

// testQueueSettlesInTheBackground checks that Ack and Return take effect even after their caller has timed out.
func testQueueSettlesInTheBackground(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	q, other := workQueue[int](t, env.client(t, Options{Link: link}), nil), workQueue[int](t, env.client(t, Options{}), nil)
	put(t, other, 1, nil)
	put(t, other, 2, nil)
	done, returned := take(t, q), take(t, q)
	link.StallBoth()
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	for _, err := range []error{done.Ack(ctx), returned.Return(ctx, 0)} {
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
	require.NoError(t, done.Context().Err(), "the claim lasts until the store confirms the Ack")
	link.Resume()
	again := take(t, other)
	require.Equal(t, returned.ID(), again.ID())
	require.Equal(t, 2, again.Attempt())
	ack(t, again)
	await(t, done.Context().Done(), "the other item to be acknowledged")
	require.NoError(t, done.Ack(testContext(t)))
	require.NoError(t, returned.Return(testContext(t), time.Hour))
	require.Zero(t, queueLen(t, other))
}

// testQueueCut checks that a waiting worker receives an item that is put just after its connection breaks.
func testQueueCut(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	c := env.client(t, Options{Link: link})
	q, producer := workQueue[int](t, c, nil), workQueue[int](t, env.client(t, Options{}), nil)
	for i := range 3 {
		next := takeAsync(q)
		eventually(t, "a session", func() bool { return c.SessionID() != "" })
		link.Cut()
		put(t, producer, i, nil)
		item := next.Granted(t)
		require.Equal(t, i, item.Value)
		require.Equal(t, 1, item.Attempt())
		ack(t, item)
	}
}
