package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

const (
	neighbors = 16 // the number of clients in the background
	// trafficInterval is the time between the cycles of the mutex in the background, each of which notifies all listeners.
	trafficInterval = 10 * time.Millisecond
)

// A background starts clients that run until c is closed. It returns how many of them are expected to listen.
type background func(ctx context.Context, c *clientSet, env benchEnv) (listeners int, err error)

// listenScenarios measures what lockctl's clients cost the other users of a PostgreSQL database.
func listenScenarios() []scenario {
	const alone, holders = "alone", "16 idle holders"
	oneRegister := recipes.Filter{Kinds: []recipes.Kind{recipes.KindRegister}, Name: "watched"} // a watch of a lock spans spaces, so it polls
	contenders := func(subject storeDial) []contender {
		return []contender{
			{alone, report.Ours, beside(subject)},
			{holders, report.Ours, beside(subject, idleHolders)},
			{"16 waiters", report.Ours, beside(subject, waiters)},
			{"16 watchers of a register", report.Ours, beside(subject, watchers(oneRegister, neighbors))},
			{"16 watchers of everything", report.Ours, beside(subject, watchers(recipes.Filter{}, 0))}, // they poll
		}
	}
	goals := []report.Goal{report.PairAtMost(holders, 1.1, alone)}
	return []scenario{
		{
			"listen-mutex", "one client locks and unlocks a lease mutex, next to clients of other locks", "cycle", 1,
			contenders(fencedClient(postgresURL, dialPostgres)), goals,
		},
		{
			"listen-write", "one client updates a row in a transaction, next to lockctl's clients", "transaction", 1,
			append(contenders(writeTransaction),
				contender{"100 holds/s", report.Ours, beside(writeTransaction, lockTraffic)},
				contender{"100 holds/s, 16 waiters", report.Ours, beside(writeTransaction, waiters, lockTraffic)},
			), goals,
		},
	}
}

// A neighborSet is a runner that measures one client while others run in the background.
type neighborSet struct {
	*clientSet
	listeners, connections int // on the server, including the measured client's
}

func (n *neighborSet) stats() []report.Count {
	return []report.Count{{Name: "connections", Value: float64(n.connections)}, {Name: "listening", Value: float64(n.listeners)}}
}

// beside returns an open function that measures subject while the backgrounds run.
func beside(subject storeDial, backgrounds ...background) openFunc {
	start := func(ctx context.Context, n *neighborSet, env benchEnv) error {
		expected := 0
		for _, b := range backgrounds {
			listeners, err := b(ctx, n.clientSet, env)
			if err != nil {
				return err
			}
			expected += listeners
		}
		cycle, err := subject(ctx, n.clientSet, env, env.backend.addrs())
		if err != nil {
			return err
		}
		n.cycles = []cycleFunc{cycle}
		return n.awaitListeners(ctx, env, expected)
	}
	return isolated(func(ctx context.Context, env benchEnv) (runner, error) {
		n := &neighborSet{clientSet: &clientSet{}}
		if err := start(ctx, n, env); err != nil {
			return nil, errors.Join(err, n.close())
		}
		return n, nil
	})
}

// awaitListeners waits until exactly the expected number of connections listen.
func (n *neighborSet) awaitListeners(ctx context.Context, env benchEnv, expected int) (err error) {
	ctx, cancel := context.WithTimeout(ctx, cycleTimeout)
	defer cancel()
	var c clientSet
	defer func() { err = errors.Join(err, c.close()) }()
	conn, err := connectPostgres(ctx, &c, env)
	for err == nil {
		err = conn.QueryRow(ctx, `SELECT count(*) FILTER (WHERE query LIKE 'LISTEN %'), count(*) FROM pg_stat_activity
			WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`).Scan(&n.listeners, &n.connections)
		if err == nil && n.listeners == expected {
			return nil
		}
		retry.Sleep(ctx, 10*time.Millisecond)
	}
	return fmt.Errorf("%d connections are listening, expected %d: %w", n.listeners, expected, err)
}

// writeTransaction is the storeDial for an application's transaction, which uses neither lockctl nor NOTIFY.
func writeTransaction(ctx context.Context, c *clientSet, env benchEnv, _ []string) (cycleFunc, error) {
	conn, err := connectPostgres(ctx, c, env)
	if err != nil {
		return nil, err
	}
	_, err = conn.Exec(ctx, `CREATE TABLE IF NOT EXISTS accounts (id integer PRIMARY KEY, balance bigint NOT NULL);
		INSERT INTO accounts VALUES (1, 0) ON CONFLICT DO NOTHING`)
	return func(ctx context.Context, committed func()) error {
		defer committed()
		return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "UPDATE accounts SET balance = balance + 1 WHERE id = 1")
			return err
		})
	}, err
}

// newNeighbor connects a client, and returns its mutex with the given name.
func newNeighbor(ctx context.Context, c *clientSet, env benchEnv, name string) (*recipes.Mutex, error) {
	client, err := postgresRecipes.connect(ctx, c, env, env.backend.addrs())
	if err != nil {
		return nil, err
	}
	return client.Mutex(name, nil)
}

// hold connects a client that holds the named lock until c is closed.
func hold(ctx context.Context, c *clientSet, env benchEnv, name string) error {
	mutex, err := newNeighbor(ctx, c, env, name)
	if err == nil {
		_, err = mutex.Lock(ctx)
	}
	return err
}

// idleHolders is a background of clients that each hold their own lock.
func idleHolders(ctx context.Context, c *clientSet, env benchEnv) (_ int, err error) {
	for i := 0; i < neighbors && err == nil; i++ {
		err = hold(ctx, c, env, fmt.Sprint("held-", i))
	}
	return 0, err
}

// waiters is a background of clients that wait for a lock that another client holds.
func waiters(ctx context.Context, c *clientSet, env benchEnv) (int, error) {
	if err := hold(ctx, c, env, "awaited"); err != nil {
		return 0, err
	}
	for range neighbors {
		mutex, err := newNeighbor(ctx, c, env, "awaited")
		if err != nil {
			return 0, err
		}
		c.runUntilClosed(ctx, func(ctx context.Context) error {
			_, err := mutex.Lock(ctx)
			return err
		})
	}
	return neighbors, nil
}

// watchers returns a background of clients that watch the selected objects.
func watchers(filter recipes.Filter, listeners int) background {
	return func(ctx context.Context, c *clientSet, env benchEnv) (int, error) {
		for range neighbors {
			client, err := postgresRecipes.connect(ctx, c, env, env.backend.addrs())
			if err != nil {
				return 0, err
			}
			c.runUntilClosed(ctx, func(ctx context.Context) error {
				for _, err := range client.Watch(ctx, filter) {
					if err != nil {
						return err
					}
				}
				return nil
			})
		}
		return listeners, nil
	}
}

// lockTraffic is a background of one client that locks and unlocks at a fixed rate.
func lockTraffic(ctx context.Context, c *clientSet, env benchEnv) (int, error) {
	mutex, err := newNeighbor(ctx, c, env, "traffic")
	if err != nil {
		return 0, err
	}
	cycle := mutexCycle(mutex)
	c.runUntilClosed(ctx, func(ctx context.Context) (err error) {
		ticker := time.NewTicker(trafficInterval)
		defer ticker.Stop()
		for ; err == nil && ctx.Err() == nil; <-ticker.C {
			err = cycle(ctx, func() {})
		}
		return err
	})
	return 0, nil
}

// runUntilClosed runs f in a goroutine, and cancels it when c is closed. Closing fails if f failed or returned earlier.
func (c *clientSet) runUntilClosed(ctx context.Context, f func(context.Context) error) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		if err := f(ctx); ctx.Err() == nil || err != nil && !errors.Is(err, context.Canceled) {
			done <- errors.Join(errors.New("a background client stopped during the measurement"), err)
		}
		close(done)
	}()
	c.closers = append(c.closers, func() error {
		cancel()
		return <-done
	})
}
