package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// historySpan is the period that the synthetic history covers. It is within the default retention period.
const historySpan = 29 * 24 * time.Hour

// measureStats records env.size holds under a backend name of their own, and measures statistics over them.
func measureStats(ctx context.Context, env growthEnv) (_ []report.Count, err error) {
	history, err := recordurl.Open(ctx, env.leaseURL(), nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, history.Close()) }()
	start := time.Now()
	if err := history.Follow(ctx, env.name, syntheticHistory{env.name, env.size, start}); err != nil {
		return nil, err
	}
	var m measurements
	m.add("Holds recorded per second", float64(env.size)/time.Since(start).Seconds())
	for i, c := range []struct {
		name  string
		query record.Query
	}{
		{"all holds", record.Query{}},
		{"a range that ends mid-hour on both sides", record.Query{Since: start.Add(-20*24*time.Hour - 17*time.Minute), Until: start.Add(-97 * time.Minute)}},
		{"one name", record.Query{Name: "orders/customer-007"}},
		{"a fifth of the names, by prefix", record.Query{Prefix: "orders/customer-1"}},
	} {
		c.query.Backend = env.name
		took, err := medianMillis(func() error {
			stats, err := history.Stats(ctx, c.query)
			if err == nil && i == 0 && stats.Holds != int64(env.size) {
				err = fmt.Errorf("counted %d holds instead of %d", stats.Holds, env.size)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		m.add("ms for "+c.name, took)
	}
	return m, nil
}

// A syntheticHistory is a record.Follower in which 100 processes hold 500 locks, evenly spread over historySpan.
type syntheticHistory struct {
	service string
	holds   int
	end     time.Time
}

func (syntheticHistory) Engine() string { return "synthetic" }

func (s syntheticHistory) Follow(context.Context, recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		random := rand.New(rand.NewPCG(1, 2))
		var position recipes.Position
		position.Service = s.service
		more := yield(recipes.Event{Type: recipes.EventBegun, Position: position}, nil) && yield(recipes.Event{Type: recipes.EventSynced}, nil)
		for i := 0; more && i < s.holds; i++ {
			hold := s.hold(i, random)
			if more = yield(recipes.Event{Type: recipes.EventHold, Hold: hold}, nil); more && i%100 == 99 {
				position.At, position.Revision = hold.Since, uint64(i)
				more = yield(recipes.Event{Type: recipes.EventReached, Position: position}, nil)
			}
		}
	}
}

func (s syntheticHistory) hold(i int, random *rand.Rand) recipes.HoldRecord {
	exponential := func(mean time.Duration) time.Duration { return time.Duration(random.ExpFloat64() * float64(mean)) }
	process := random.IntN(100)
	session := fmt.Sprintf("694d%012x", process)
	since := s.end.Add(-time.Minute - historySpan + historySpan/time.Duration(s.holds)*time.Duration(i))
	granted := since.Add(exponential(20 * time.Millisecond))
	return recipes.HoldRecord{
		Kind: recipes.KindMutex, Name: fmt.Sprintf("orders/customer-%03d", random.IntN(500)), ID: fmt.Sprint(session, "-", i), Session: session,
		Owner: recipes.Owner{Program: "order-service", Host: fmt.Sprint("worker-", process), PID: 1000 + process, User: "app"},
		Token: uint64(s.holds+i) << 12, Since: since, Granted: recipes.Moment{At: granted},
		Ended: recipes.Moment{At: granted.Add(exponential(300 * time.Millisecond))}, End: recipes.EndReleased,
	}
}
