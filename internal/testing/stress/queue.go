package stress

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// Queue runs many workers on one queue while producers keep replacing some items and an operator occasionally pauses
// it. It checks that an item has one worker at a time, that its values never regress, and that its last value is
// acknowledged.
func Queue(t *testing.T, store Store) {
	f := newFleet(t, store)
	open := func(c *recipes.Client) *recipes.Queue[int] {
		q, err := recipes.NewQueue[int](c, "work", &recipes.QueueOptions{MaxAttempts: 1000})
		require.NoError(t, err)
		return q
	}
	l := &ledger{t: t, items: map[string]*itemRecord{}}
	ctx, stopWorkers := context.WithCancel(context.Background())
	var workers, producers sync.WaitGroup
	defer workers.Wait()
	defer stopWorkers()
	for range soak.Or(10, 20) {
		q, random := open(f.client()), f.random()
		workers.Go(func() { l.work(ctx, q, random) })
	}
	var sources []*recipes.Queue[int]
	for range 4 {
		sources = append(sources, open(f.client()))
	}
	operator := open(f.operator())
	stop := f.disturb(func(random *rand.Rand) {
		if random.IntN(4) == 0 {
			assert.NoError(t, operator.Pause(testwait.Context(t), &recipes.PauseOptions{For: 300 * time.Millisecond}))
		}
	})
	for i, q := range sources {
		random := f.random()
		producers.Go(func() { l.produce(f, q, i, random) })
	}
	producers.Wait()
	stop()
	testwait.Eventually(t, "the queue to be empty", func() bool {
		n, err := operator.Len(testwait.Context(t))
		return err == nil && n == 0
	})
	stopWorkers()
	workers.Wait()

	require.NotEmpty(t, l.items)
	for id, item := range l.items {
		assert.GreaterOrEqual(t, item.acked, item.put, "the last value of %s", id)
		assert.True(t, !item.unique || item.acks == 1, "%s was acknowledged %d times", id, item.acks)
	}
}

// A ledger records what has happened to each item.
type ledger struct {
	t     *testing.T
	mu    sync.Mutex
	items map[string]*itemRecord
}

type itemRecord struct {
	unique            bool // put once and never replaced
	busy              bool
	put, taken, acked int // the latest values
	acks              int
}

func (l *ledger) update(id string, change func(*itemRecord)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.items[id] == nil {
		l.items[id] = &itemRecord{}
	}
	change(l.items[id])
}

func (l *ledger) produce(f *fleet, q *recipes.Queue[int], producer int, random *rand.Rand) {
	for n := 1; f.continues(n, 40); n++ {
		var opts *recipes.PutOptions
		if n%4 != 0 {
			opts = &recipes.PutOptions{ID: fmt.Sprintf("replaced-%d-%d", producer, random.IntN(2)), Replace: true}
		}
		result, err := q.Add(testwait.Context(l.t), n, opts)
		if err == nil {
			assert.True(l.t, result.Added)
			l.update(result.ID, func(r *itemRecord) { r.put, r.unique = n, opts == nil })
		} else {
			assert.ErrorIs(l.t, err, recipes.ErrUnavailable)
		}
		time.Sleep(upTo(random, 40*time.Millisecond)) // paces the load
	}
}

func (l *ledger) work(ctx context.Context, q *recipes.Queue[int], random *rand.Rand) {
	for ctx.Err() == nil {
		wait, cancel := context.WithTimeout(ctx, 50*time.Millisecond+upTo(random, 3*time.Second))
		item, err := q.Take(wait)
		cancel()
		if err != nil {
			continue
		}
		l.update(item.ID(), func(r *itemRecord) {
			assert.False(l.t, r.busy, "two workers have %s", item.ID())
			assert.GreaterOrEqual(l.t, item.Value, r.taken, "an older value of %s", item.ID())
			r.busy, r.taken = true, item.Value
		})
		time.Sleep(upTo(random, 20*time.Millisecond)) // simulates work
		l.update(item.ID(), func(r *itemRecord) { r.busy = false })
		if random.IntN(4) == 0 {
			assert.NoError(l.t, item.Return(testwait.Context(l.t), 0))
		} else if assert.NoError(l.t, item.Ack(testwait.Context(l.t))) {
			l.update(item.ID(), func(r *itemRecord) { r.acked, r.acks = max(r.acked, item.Value), r.acks+1 })
		}
	}
}
