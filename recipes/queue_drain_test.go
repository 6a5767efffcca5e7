package recipes_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A drainTest provides the clients of one work queue.
type drainTest struct {
	*testing.T
	server *memory.Server
}

// join returns the queue through a new client. Its TTL is so long that no renewal is due during a test: under the race
// detector, Go 1.26 can crash when several goroutines in a synctest bubble select on expired timers at once.
func (d drainTest) join(trace *recipes.Trace) (*recipes.Queue[int], *recipes.Client) {
	c, err := memory.Open(d.server, &memory.Options{TTL: 100 * time.Hour, Client: recipes.ClientOptions{Trace: trace}})
	require.NoError(d, err)
	d.Cleanup(func() { _ = c.Close() })
	q, err := recipes.NewQueue[int](c, "work", &recipes.QueueOptions{MaxAttempts: 2})
	require.NoError(d, err)
	return q, c
}

func (d drainTest) put(q *recipes.Queue[int], value int, delay time.Duration) {
	_, err := q.Put(d.Context(), value, &recipes.PutOptions{Delay: delay})
	require.NoError(d, err)
}

// claim puts an item and takes it.
func (d drainTest) claim(q *recipes.Queue[int]) *recipes.Item[int] {
	d.put(q, 0, 0)
	item, err := q.Take(d.Context())
	require.NoError(d, err)
	return item
}

// drainQueue acknowledges items until TakeRemaining fails. It returns items with a negative value for an hour instead.
func drainQueue(ctx context.Context, q *recipes.Queue[int], work func()) error {
	for {
		item, err := q.TakeRemaining(ctx)
		if err != nil {
			return err
		}
		work()
		if item.Value < 0 {
			err = item.Return(ctx, time.Hour)
		} else {
			err = item.Ack(ctx)
		}
		if err != nil {
			return err
		}
	}
}

func TestTakeRemaining(t *testing.T) {
	for name, c := range map[string]struct {
		setUp      func(d drainTest, q *recipes.Queue[int], c *recipes.Client)
		err        error
		deliveries int32
		hours      int // until the workers stop
	}{
		"empty": {func(drainTest, *recipes.Queue[int], *recipes.Client) {}, recipes.ErrDrained, 0, 0},
		"delayed": {func(d drainTest, q *recipes.Queue[int], _ *recipes.Client) {
			d.put(q, 1, 0)
			d.put(q, 2, 2*time.Hour)
		}, recipes.ErrDrained, 2, 2},
		"dead letter": {func(d drainTest, q *recipes.Queue[int], _ *recipes.Client) { d.put(q, -1, 0) }, recipes.ErrDeadLetters, 2, 1},
		"another worker finishes": {func(d drainTest, q *recipes.Queue[int], _ *recipes.Client) {
			item := d.claim(q)
			time.AfterFunc(time.Hour, func() { _ = item.Ack(d.Context()) })
		}, recipes.ErrDrained, 0, 1},
		"another worker adds work": {func(d drainTest, q *recipes.Queue[int], _ *recipes.Client) {
			item := d.claim(q)
			time.AfterFunc(time.Hour, func() {
				d.put(q, 1, 0)
				_ = item.Ack(d.Context())
			})
		}, recipes.ErrDrained, 1, 1},
		"another worker dies": {func(d drainTest, q *recipes.Queue[int], c *recipes.Client) {
			d.claim(q)
			time.AfterFunc(time.Hour, func() { d.server.Expire(c.SessionID()) })
		}, recipes.ErrDrained, 1, 1},
		"behind an idle worker": {func(d drainTest, q *recipes.Queue[int], _ *recipes.Client) {
			go func() { _, _ = q.Take(d.Context()) }()
			synctest.Wait()
		}, recipes.ErrDrained, 0, 0},
		"paused": {func(d drainTest, q *recipes.Queue[int], _ *recipes.Client) {
			d.put(q, 1, 2*time.Hour)
			time.AfterFunc(time.Hour, func() { _ = q.Pause(d.Context(), nil) })
		}, recipes.ErrPaused, 0, 1},
		"paused during the last item": {func(d drainTest, q *recipes.Queue[int], _ *recipes.Client) {
			item := d.claim(q)
			require.NoError(d, q.Pause(d.Context(), nil))
			time.AfterFunc(time.Hour, func() { _ = item.Ack(d.Context()) })
		}, recipes.ErrDrained, 0, 1},
		"timed pause": {func(d drainTest, q *recipes.Queue[int], _ *recipes.Client) {
			d.put(q, 1, 0)
			require.NoError(d, q.Pause(d.Context(), &recipes.PauseOptions{For: time.Hour}))
		}, recipes.ErrDrained, 1, 1},
		"timeout": {func(d drainTest, q *recipes.Queue[int], _ *recipes.Client) { d.put(q, 1, 9*time.Hour) }, context.DeadlineExceeded, 0, 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const workers = 3
				d := drainTest{t, memory.NewServer()}
				q, client := d.join(nil)
				c.setUp(d, q, client)
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
				defer cancel()
				var deliveries atomic.Int32
				start, results := time.Now(), make(chan error, workers)
				for range workers {
					q, _ := d.join(nil)
					go func() { results <- drainQueue(ctx, q, func() { deliveries.Add(1) }) }()
				}
				for range workers {
					err := <-results
					require.ErrorIs(t, err, c.err)
					require.Equal(t, errors.Is(c.err, recipes.ErrDrained), errors.Is(err, recipes.ErrDrained))
					require.WithinDuration(t, start.Add(time.Duration(c.hours)*time.Hour), time.Now(), time.Second)
				}
				require.Equal(t, c.deliveries, deliveries.Load())
			})
		})
	}
}

func TestTakeRemainingSeesOwnPut(t *testing.T) {
	t.Parallel()
	d := drainTest{t, memory.NewServer()}
	q, _ := d.join(nil)
	for range 200 {
		d.put(q, 1, 0)
		deliveries := 0
		require.ErrorIs(t, drainQueue(t.Context(), q, func() { deliveries++ }), recipes.ErrDrained)
		require.Equal(t, 1, deliveries)
	}
}

// A worker neither polls while it waits, nor rereads the queue after slow work.
func TestTakeRemainingDoesNotPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const items = 20
		var reads atomic.Int32
		d := drainTest{t, memory.NewServer()}
		producer, _ := d.join(nil)
		for range items {
			d.put(producer, 1, time.Hour)
		}
		q, _ := d.join(&recipes.Trace{Requested: func(_ context.Context, r recipes.RequestInfo) {
			if r.Op == "list" {
				reads.Add(1)
			}
		}})
		require.ErrorIs(t, drainQueue(t.Context(), q, func() { time.Sleep(5 * time.Minute) }), recipes.ErrDrained)
		require.LessOrEqual(t, int(reads.Load()), 2*items+12, "two reads per item, and four for each of a few checks at the end")
		require.Equal(t, 2, d.server.Counts().Watches, "one watch each for the items and the claims")
	})
}
