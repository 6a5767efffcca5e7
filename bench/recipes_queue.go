package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// fillTimeout limits the time to create a backlog.
const fillTimeout = 10 * time.Minute

// workQueueScenario compares the work queue on PostgreSQL with hand-written queues.
func workQueueScenario(smallBacklog, largeBacklog int) scenario {
	limit := smallBacklog / 3 // a warm-up and a round must not empty the queue
	named := func(name string, backlog int) string { return fmt.Sprintf("%s, %d items", name, backlog) }
	small, large := named(ours, smallBacklog), named(ours, largeBacklog)
	bareSmall, bareLarge := named("SKIP LOCKED", smallBacklog), named("SKIP LOCKED", largeBacklog)
	return scenario{
		"queue", fmt.Sprintf("%d workers process a backlog", manyWorkers), "item", manyWorkers,
		[]contender{
			{small, report.Ours, withBacklog(smallBacklog, limit, openRecipeQueue)},
			{large, report.Ours, withBacklog(largeBacklog, limit, openRecipeQueue)},
			{bareSmall, report.Floor, withBacklog(smallBacklog, limit, bareQueue(claimThenDelete))},
			{bareLarge, report.Floor, withBacklog(largeBacklog, limit, bareQueue(claimThenDelete))},
			{named("one transaction", smallBacklog), report.Floor, withBacklog(smallBacklog, limit, bareQueue(deleteInTransaction))},
		},
		[]report.Goal{report.PairAtMost(small, 4, bareSmall), report.PairAtMost(large, 4, bareLarge), report.PairAtMost(large, 1.25, small)},
	}
}

// A workerSet is a runner whose workers process a backlog. Closing it replaces the items that they took.
type workerSet struct {
	clients clientSet // has only closers
	table   string    // the table that contains the items
	limit   int       // the most items that one measure call takes
	put     func(ctx context.Context, n int) error
	workers []func(ctx context.Context) error // each call processes one item

	taken int
	rate  float64 // in the last measure call
}

// A queueOpener adds env.clients workers to w, and creates their tables if necessary. The tables' names start with prefix.
type queueOpener func(ctx context.Context, w *workerSet, env benchEnv, prefix string) error

// withBacklog returns an open function for a queue that has its own tables, and starts each round with backlog items.
// One measurement takes at most limit items.
func withBacklog(backlog, limit int, open queueOpener) openFunc {
	connect := func(ctx context.Context, env benchEnv) (*workerSet, error) {
		w := &workerSet{limit: limit}
		if err := open(ctx, w, env, strings.ReplaceAll(slug(env.name), "-", "_")); err != nil {
			return nil, errors.Join(err, w.clients.close())
		}
		return w, nil
	}
	return func(ctx context.Context, env benchEnv) (runner, error) {
		w, err := connect(ctx, env)
		if err != nil {
			return nil, err
		}
		fill, cancel := context.WithTimeout(ctx, fillTimeout)
		defer cancel()
		// Without statistics, the query plans would change whenever autovacuum first runs.
		if err := errors.Join(w.put(fill, backlog), execOnPostgres(ctx, env, "ANALYZE "+w.table), w.close()); err != nil {
			return nil, err
		}
		return isolated(func(ctx context.Context, env benchEnv) (runner, error) {
			w, err := connect(ctx, env)
			if err != nil {
				return nil, err
			}
			if err := w.warmUp(ctx); err != nil {
				return nil, errors.Join(err, w.clients.close())
			}
			return w, nil
		})(ctx, env)
	}
}

// warmUp has every worker process two items, which opens its connections and makes the server plan its statements.
func (w *workerSet) warmUp(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	n := len(w.workers)
	for pass := 0; pass < 2 && err == nil; pass++ {
		err = forEach(ctx, n, n, func(ctx context.Context, _, i int) error { return w.workers[i](ctx) })
		w.taken += n
	}
	return err
}

func (w *workerSet) measure(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, d+cycleTimeout)
	defer cancel()
	times, err := processItems(ctx, d, w.limit, len(w.workers), func(ctx context.Context, i int) error { return w.workers[i](ctx) })
	w.taken, w.rate = w.taken+len(times), perSecond(times, d)
	return times, err
}

func (w *workerSet) stats() []report.Count {
	return []report.Count{{Name: "items per second", Value: w.rate}}
}

func (w *workerSet) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), peerTimeout)
	defer cancel()
	return errors.Join(w.put(ctx, w.taken), w.clients.close())
}

// openRecipeQueue is the queueOpener for lockctl. Each worker has its own client.
func openRecipeQueue(ctx context.Context, w *workerSet, env benchEnv, prefix string) error {
	w.table = prefix + "_entries"
	for range env.clients {
		client, err := postgres.Dial(ctx, postgresURL(env.backend.addrs(), ""), &postgres.Options{Options: sqldb.Options{Table: prefix}})
		if err != nil {
			return err
		}
		w.clients.closers = append(w.clients.closers, client.Close)
		q, err := recipes.NewQueue[string](client, "work", nil)
		if err != nil {
			return err
		}
		w.put = func(ctx context.Context, n int) error { return putItems(ctx, q, n) }
		w.workers = append(w.workers, func(ctx context.Context) error { return takeAndAck(ctx, q) })
	}
	return nil
}

// bareQueue returns a queueOpener for a plain table. Each worker has its own connection.
func bareQueue(process func(ctx context.Context, conn *pgx.Conn, table string) error) queueOpener {
	return func(ctx context.Context, w *workerSet, env benchEnv, table string) error {
		w.table = table
		for range env.clients {
			conn, err := connectPostgres(ctx, &w.clients, env)
			if err != nil {
				return err
			}
			w.put = func(ctx context.Context, n int) error {
				_, err := conn.Exec(ctx, "INSERT INTO "+table+" (value) SELECT repeat('x', $1) FROM generate_series(1, $2)", itemBytes, n)
				return err
			}
			w.workers = append(w.workers, func(ctx context.Context) error { return process(ctx, conn, table) })
		}
		return execOnPostgres(ctx, env, "CREATE TABLE IF NOT EXISTS "+table+` (id bigserial PRIMARY KEY, value text NOT NULL,
			attempts integer NOT NULL DEFAULT 0, claimed_until timestamptz NOT NULL DEFAULT 'epoch')`)
	}
}

// claimThenDelete is as durable as lockctl: it commits a claim that counts the attempt, and then an acknowledgment.
func claimThenDelete(ctx context.Context, conn *pgx.Conn, table string) error {
	var id, attempts int64
	var value string
	if err := conn.QueryRow(ctx, "UPDATE "+table+` SET attempts = attempts + 1, claimed_until = now() + interval '15 seconds'
		WHERE id = (SELECT id FROM `+table+` WHERE claimed_until < now() ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
		RETURNING id, attempts, value`).Scan(&id, &attempts, &value); err != nil {
		return err
	}
	_, err := conn.Exec(ctx, "DELETE FROM "+table+" WHERE id = $1 AND attempts = $2", id, attempts)
	return err
}

// deleteInTransaction commits once. It occupies a connection while it works on the item, and does not count attempts.
func deleteInTransaction(ctx context.Context, conn *pgx.Conn, table string) error {
	return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		var value string
		return tx.QueryRow(ctx, "DELETE FROM "+table+" WHERE id = (SELECT id FROM "+table+
			" ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING value").Scan(&value)
	})
}

// connectPostgres returns a connection that c closes.
func connectPostgres(ctx context.Context, c *clientSet, env benchEnv) (*pgx.Conn, error) {
	conn, err := pgx.Connect(ctx, postgresURL(env.backend.addrs(), ""))
	if err == nil {
		c.closers = append(c.closers, func() error { return conn.Close(context.Background()) })
	}
	return conn, err
}

func execOnPostgres(ctx context.Context, env benchEnv, statement string) error {
	var c clientSet
	conn, err := connectPostgres(ctx, &c, env)
	if err == nil {
		_, err = conn.Exec(ctx, statement)
	}
	return errors.Join(err, c.close())
}
