// Package enqueuetest tests sqldb.Enqueue on a SQL database.
package enqueuetest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/sqldb"
)

// A Database has the tables for recipes, with their default names.
type Database struct {
	Open    func(*testing.T) *sql.DB               // returns a new pool
	Client  func(*sql.DB) (*recipes.Client, error) // calls Open
	Migrate func(*sql.DB) error                    // calls Migrate
	Backend func() (txstore.Backend, error)
	// Other is a database from which the first one is out of reach.
	Other *sql.DB
	// SingleWriter is set if a transaction blocks all other writes, and therefore needs no table of staged items.
	SingleWriter bool
}

// An Env has an empty queue that is named after the test.
type Env struct {
	*testing.T
	Queue *recipes.Queue[string]

	d      Database
	ctx    context.Context
	db     *sql.DB
	client *recipes.Client
}

// NewEnv returns an Env whose transactions use db. It closes the client after the test.
func NewEnv(t *testing.T, db *sql.DB, client *recipes.Client) *Env {
	t.Cleanup(func() { assert.NoError(t, client.Close()) })
	q, err := recipes.NewQueue[string](client, t.Name(), nil)
	require.NoError(t, err)
	return &Env{T: t, Queue: q, ctx: testwait.Context(t), db: db, client: client}
}

func (d Database) newEnv(t *testing.T) *Env {
	db := d.Open(t)
	client, err := d.Client(db)
	require.NoError(t, err)
	e := NewEnv(t, db, client)
	e.d = d
	return e
}

// Run migrates both databases, and runs the tests one at a time.
func Run(t *testing.T, d Database) {
	require.NoError(t, d.Migrate(d.Open(t)))
	require.NoError(t, d.Migrate(d.Other))
	tests := map[string]func(*Env){
		"Rollback": testRollback, "Options": testOptions, "Many": testMany, "Log": testLog, "WakeUp": testWakeUp,
		"Limit": testLimit, "OneConnection": testOneConnection, "Rejected": testRejected, "OtherValue": testOtherValue,
	}
	if !d.SingleWriter {
		tests["Outdated"] = testOutdated
		for _, level := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable} {
			tests["StaysOpen "+level.String()] = func(e *Env) { testStaysOpen(e, level) }
			tests["Concurrent "+level.String()] = func(e *Env) { testConcurrent(e, level) }
		}
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) { test(d.newEnv(t)) })
	}
}

// Items returns items whose ID is the value without any trailing apostrophes, and that yield to an item with their ID.
func Items(values ...string) (items []recipes.PutItem[string]) {
	for _, value := range values {
		items = append(items, recipes.PutItem[string]{Value: value, Options: recipes.PutOptions{ID: strings.TrimRight(value, "'"), KeepExisting: true}})
	}
	return items
}

// Begin starts a transaction.
func (e *Env) Begin(level sql.IsolationLevel) *sql.Tx {
	tx, err := e.db.BeginTx(e.ctx, &sql.TxOptions{Isolation: level})
	require.NoError(e, err)
	return tx
}

// Exec executes a statement.
func (e *Env) Exec(tx sqldb.Tx, statement string) {
	e.Helper()
	_, err := tx.ExecContext(e.ctx, statement)
	require.NoError(e, err)
}

// Enqueue enqueues the result of Items.
func (e *Env) Enqueue(tx sqldb.Tx, values ...string) {
	e.Helper()
	_, err := sqldb.Enqueue(e.ctx, tx, e.Queue, Items(values...)...)
	require.NoError(e, err)
}

// Commit enqueues the result of Items in a transaction of its own, which it commits even after an error.
func (e *Env) Commit(values ...string) error {
	tx := e.Begin(sql.LevelDefault)
	_, err := sqldb.Enqueue(e.ctx, tx, e.Queue, Items(values...)...)
	return errors.Join(err, tx.Commit())
}

// Put adds the result of Items without a transaction.
func (e *Env) Put(values ...string) {
	e.Helper()
	_, err := e.Queue.PutMany(e.ctx, Items(values...))
	require.NoError(e, err)
}

// Drain acknowledges all items, and returns their values.
func (e *Env) Drain() (values []string) {
	e.Helper()
	for {
		item, err := e.Queue.TakeRemaining(e.ctx)
		if err != nil {
			require.ErrorIs(e, err, recipes.ErrDrained)
			return values
		}
		require.NoError(e, item.Ack(e.ctx))
		values = append(values, item.Value)
	}
}

// ops returns the operations of another client, and the scope of the queue's items.
func (e *Env) ops() (txstore.Ops, driver.Scope) {
	b, err := e.d.Backend()
	require.NoError(e, err)
	e.Cleanup(func() { assert.NoError(e, b.Leaser.Close()) })
	return b.Ops, driver.Scope{Space: driver.SpaceItem, Name: e.Name() + driver.PartSeparator, Prefix: true}
}

// awaitRows waits for n items without the help of a worker.
func (e *Env) awaitRows(n int) (rows []txstore.Row) {
	ops, scope := e.ops()
	testwait.Eventually(e, "the items", func() bool {
		snapshot, err := ops.Read(e.ctx, scope)
		require.NoError(e, err)
		rows = snapshot.Rows
		return len(rows) == n
	})
	return rows
}

func (e *Env) setLimit(n int) {
	var err error
	e.Queue, err = recipes.NewQueue[string](e.client, e.Name(), &recipes.QueueOptions{MaxItems: n})
	require.NoError(e, err)
}

func testRollback(e *Env) {
	tx := e.Begin(sql.LevelDefault)
	e.Enqueue(tx, "x")
	require.NoError(e, tx.Rollback())
	tx = e.Begin(sql.LevelDefault)
	e.Enqueue(tx)
	e.Enqueue(tx, "c")
	e.Exec(tx, "SAVEPOINT s")
	e.Enqueue(tx, "y", "b'")
	e.Exec(tx, "ROLLBACK TO SAVEPOINT s")
	e.Enqueue(tx, "b", "a")
	require.NoError(e, tx.Commit())
	require.Equal(e, []string{"c", "b", "a"}, e.Drain())
	if !e.d.SingleWriter {
		require.ErrorIs(e, e.db.QueryRow("SELECT 1 FROM distributed_locks_staged").Scan(new(int)), sql.ErrNoRows)
	}
}

func testOptions(e *Env) {
	e.Put("a")
	items := Items("late", "a'", "b", "b'", `é'"\$1?`)
	items[0].Options.Delay, items[4].Options.Priority = time.Hour, 1
	tx := e.Begin(sql.LevelDefault)
	ids, err := sqldb.Enqueue(e.ctx, tx, e.Queue, items...)
	require.NoError(e, err)
	require.Equal(e, []string{"late", "a", "b", "b", items[4].Value}, ids)
	e.Enqueue(tx, "b''", "c")
	require.NoError(e, tx.Commit())
	e.awaitRows(5)
	for _, want := range []string{items[4].Value, "a", "b", "c"} {
		item, err := e.Queue.Take(e.ctx)
		require.NoError(e, err)
		require.Equal(e, want, item.Value)
		require.NoError(e, item.Ack(e.ctx))
	}
}

func testOtherValue(e *Env) {
	e.Put("a")
	tx := e.Begin(sql.LevelDefault)
	for value, want := range map[string]error{"a": nil, "another": recipes.ErrConflict} {
		_, err := sqldb.Enqueue(e.ctx, tx, e.Queue,
			recipes.PutItem[string]{Value: "beside " + value}, recipes.PutItem[string]{Value: value, Options: recipes.PutOptions{ID: "a"}})
		require.ErrorIs(e, err, want)
	}
	require.NoError(e, tx.Commit())
	e.awaitRows(2)
	require.Equal(e, []string{"a", "beside a"}, e.Drain())
}

func testMany(e *Env) {
	items := make([]recipes.PutItem[string], 2*driver.MaxCreated+10)
	for i := range 3 {
		items[i].Value = strings.Repeat("x", 250<<10)
	}
	tx := e.Begin(sql.LevelDefault)
	ids, err := sqldb.Enqueue(e.ctx, tx, e.Queue, items...)
	require.NoError(e, err)
	require.NoError(e, tx.Commit())
	var version uint64
	for i, row := range e.awaitRows(len(items)) {
		require.Equal(e, txstore.ItemRegister(e.Name(), ids[i]), row.Queue)
		require.True(e, strings.HasSuffix(string(row.Value), `"value":"`+items[i].Value+`"}`))
		require.Greater(e, row.Version, version)
		version = row.Version
	}
}

// testLog checks that a watch whose cursor has passed later commits sees the item, although the producer exits at once.
func testLog(e *Env) {
	ops, scope := e.ops()
	e.Put("first")
	tx := e.Begin(sql.LevelDefault)
	e.Enqueue(tx, "a", "first'")
	if !e.d.SingleWriter {
		e.Put("later")
		require.NoError(e, ops.Prune(e.ctx))
	}
	snapshot, err := ops.Read(e.ctx, scope)
	require.NoError(e, err)
	require.NoError(e, tx.Commit())
	require.NoError(e, e.client.Close())
	batch, err := ops.Changes(e.ctx, scope, snapshot.Cursor)
	require.NoError(e, err)
	require.Len(e, batch.Changes, 1)
	require.Contains(e, string(batch.Changes[0].Value), `"value":"a"`)
	for _, row := range snapshot.Rows {
		require.Greater(e, batch.Changes[0].Version, row.Version)
	}
}

// testWakeUp checks that an idle worker needs no help from the producer's client.
func testWakeUp(e *Env) {
	worker := e.d.newEnv(e.T)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		if item, err := worker.Queue.Take(e.ctx); assert.NoError(e, err) {
			assert.NoError(e, item.Ack(e.ctx))
		}
	})
	ops, _ := e.ops()
	testwait.Eventually(e, "an idle worker", func() bool {
		snapshot, err := ops.Read(e.ctx, driver.Scope{Space: driver.SpaceTurn, Name: e.Name()})
		return err == nil && len(snapshot.Rows) > 0
	})
	tx := e.Begin(sql.LevelDefault)
	e.Enqueue(tx, "a")
	require.NoError(e, e.client.Close())
	require.NoError(e, tx.Commit())
	require.ErrorIs(e, e.Commit("b"), recipes.ErrClosed)
}

// awaitError commits a duplicate until the client's lookups have the expected effect.
func (e *Env) awaitError(want error) {
	testwait.Eventually(e, fmt.Sprint("the result ", want), func() bool { return errors.Is(e.Commit("a"), want) })
}

func testLimit(e *Env) {
	e.setLimit(2)
	require.ErrorIs(e, e.Commit("x", "y", "z"), recipes.ErrFull)
	require.NoError(e, e.Commit("a", "b"))
	e.awaitError(recipes.ErrFull)
	require.Equal(e, []string{"a", "b"}, e.Drain())
	e.awaitError(nil)
	require.Equal(e, []string{"a"}, e.Drain())
}

func testOneConnection(e *Env) {
	e.db.SetMaxOpenConns(1)
	testLimit(e)
}

func testRejected(e *Env) {
	_, err := sqldb.Enqueue(e.ctx, e.db, e.Queue, Items("x")...)
	require.ErrorContains(e, err, "not a transaction")
	tx := e.Begin(sql.LevelDefault)
	for _, options := range []recipes.PutOptions{{Delay: -1}, {ID: "y", Replace: true}} {
		_, err = sqldb.Enqueue(e.ctx, tx, e.Queue, append(Items("x"), recipes.PutItem[string]{Options: options})...)
		var invalid *recipes.PutItemError
		require.ErrorAs(e, err, &invalid)
		require.Equal(e, 1, invalid.Index)
	}
	otherStore, err := memory.Open(memory.NewServer(), nil)
	require.NoError(e, err)
	_, err = sqldb.Enqueue(e.ctx, tx, NewEnv(e.T, nil, otherStore).Queue, Items("x")...)
	require.ErrorIs(e, err, recipes.ErrInvalid)
	require.NoError(e, tx.Commit())
	_, err = sqldb.Enqueue(e.ctx, tx, e.Queue, Items("x")...)
	require.ErrorIs(e, err, sql.ErrTxDone)
	require.ErrorIs(e, err, recipes.ErrInvalid)
	e.db = e.d.Other
	e.awaitError(recipes.ErrInvalid)
	require.ErrorContains(e, e.Commit("x"), "same database")
	require.Empty(e, e.Drain())
}

func testOutdated(e *Env) {
	e.Exec(e.db, "DROP TABLE distributed_locks_staged")
	err := e.Commit("x")
	assert.ErrorIs(e, err, recipes.ErrInvalid)
	assert.ErrorContains(e, err, "Migrate")
	require.NoError(e, e.d.Migrate(e.db))
	require.NoError(e, e.Commit("a"))
	require.Equal(e, []string{"a"}, e.Drain())
}

// testStaysOpen also checks that the queue's state at the commit decides about duplicates, and not the transaction's snapshot.
func testStaysOpen(e *Env, level sql.IsolationLevel) {
	e.Put("a")
	tx, other := e.Begin(level), e.Begin(level)
	e.Enqueue(tx, "a'", "b'", "c'", "d'")
	if level == sql.LevelReadCommitted { // at the other levels, MySQL locks the gap that the rollback leaves
		e.Exec(tx, "SAVEPOINT s")
		e.Enqueue(tx, "x")
		e.Exec(tx, "ROLLBACK TO SAVEPOINT s")
	}
	e.Put("b")
	e.Enqueue(other, "c")
	require.NoError(e, other.Commit())
	require.Equal(e, []string{"a", "b", "c"}, e.Drain())
	e.Put("d")
	require.NoError(e, tx.Commit())
	require.Equal(e, []string{"d", "a'", "b'", "c'"}, e.Drain())
}

// testConcurrent commits the same IDs in different orders, which must cause no deadlock or serialization failure.
func testConcurrent(e *Env, level sql.IsolationLevel) {
	ids := strings.Fields("a b c d e f")
	var open []*sql.Tx
	for i := range ids {
		open = append(open, e.Begin(level))
		for k := range ids {
			e.Enqueue(open[i], ids[(i+k)%len(ids)])
		}
	}
	var wg sync.WaitGroup
	for _, tx := range open {
		wg.Go(func() { assert.NoError(e, tx.Commit()) })
	}
	wg.Wait()
	require.ElementsMatch(e, ids, e.Drain())
}
