package operations_test

import (
	"context"
	"errors"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// testRestore restores an item while a worker is waiting.
func testRestore(t *testing.T, d database) {
	c := dial(t, d.url, 0)
	c.put(t, "restored")
	restore, q := d.dump(), dial(t, d.url, 0).queue(t)
	require.NoError(t, locktest.Lock(t, q.Take).Ack(t.Context()))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // more than a watch's time between two reconciliations
	defer cancel()
	worker := locktest.Async(ctx, func(ctx context.Context) (*recipes.Item[string], error) { return takeAcrossSessions(ctx, q) })
	testwait.Eventually(t, "the worker to wait", func() bool {
		objects, err := c.Objects(ctx, recipes.Filter{})
		return err == nil && len(objects) == 1
	})
	restore()
	<-worker.Done()
	require.Equal(t, "restored", worker.Granted(t).ID())
}

func testPartialRestore(t *testing.T, d database) {
	c := dial(t, d.url, 0)
	c.freeze(t)
	c.put(t, "kept")
	url := d.dumpTables()
	for _, reader := range []string{"queue ls mail", "ls"} {
		require.Contains(t, lockctl(t, d.cli, url, 64, reader), "the schema is incomplete")
	}
	require.Contains(t, lockctl(t, d.cli, url, 2, "doctor"), "the schema for recipes is incomplete")
	require.Contains(t, lockctl(t, d.cli, url, 75, "hold deploy --try -- true"), "month end")
	require.Contains(t, lockctl(t, d.cli, url, 0, "queue ls mail"), "kept")
}

// testRestoreInPlace pauses a restore while the table of entries exists but is empty. The dump predates the upgrade.
func testRestoreInPlace(t *testing.T, d database) {
	d.shell(lockctl(t, d.releasedCLI, d.url, 0, "schema"))
	lockctl(t, d.releasedCLI, d.url, 0, "freeze deploy --reason audit")
	lockctl(t, d.releasedCLI, d.url, 0, "queue put mail x --id restored")
	start, finish := d.dumpScript()
	c := dial(t, d.url, 0)
	require.NoError(t, c.Connect(t.Context()))
	testwait.Eventually(t, "a read of the empty table to fail", func() bool {
		d.shell(start)
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		_, err := c.Freezes(ctx) // on MySQL, this must follow within seconds
		return errors.Is(err, recipes.ErrUnavailable) && errors.Is(err, recipes.ErrNoStore)
	})
	testwait.Eventually(t, "a warning", func() bool { return len(c.warnings) > 0 && strings.Contains(<-c.warnings, "restore is in progress") })
	worker := locktest.Async(t.Context(), func(ctx context.Context) (*recipes.Item[string], error) { return takeAcrossSessions(ctx, c.queue(t)) })
	if strings.HasPrefix(d.url, "postgres") { // on MySQL, this state lasts only milliseconds
		for _, args := range []string{"hold deploy --try -- true", "queue ls mail", "queue put mail x"} {
			require.Contains(t, lockctl(t, d.cli, d.url, 69, args), "being restored")
		}
	}
	d.shell(finish)
	require.Equal(t, "restored", worker.Granted(t).ID())
	require.Contains(t, lockctl(t, d.cli, d.url, 75, "hold deploy --try -- true"), "audit")
}

// testEmptiedTables checks that clients leave a new, empty table to a restore, and use it if no rows follow.
func testEmptiedTables(t *testing.T, d database) {
	for _, suffix := range []string{"", "_lanes", "_entries"} {
		table := "distributed_locks" + suffix
		testwait.Eventually(t, "a write to wait for "+table, func() bool { // a slow machine can miss the period
			c := dial(t, d.url, 0)
			require.NoError(t, c.Connect(t.Context()))
			d.exec(t, "CREATE TABLE fresh LIKE "+table, "RENAME TABLE "+table+" TO old, fresh TO "+table, "DROP TABLE old")
			c.put(t, table)
			locktest.Unlock(t, locktest.Lock(t, c.mutex(t, "deploy").Lock))
			return len(c.warnings) > 0
		})
	}
}

// takeAcrossSessions is like Take, but continues if a restore ends the session.
func takeAcrossSessions(ctx context.Context, q *recipes.Queue[string]) (*recipes.Item[string], error) {
	for {
		if item, err := q.Take(ctx); !errors.Is(err, recipes.ErrLost) {
			return item, err
		}
	}
}

// testRestoredCopy copies procedures that either version has created for a qualified table name.
func testRestoredCopy(t *testing.T, d database) {
	original, tables := path.Base(d.url), map[string]string{"distributed_locks": d.cli, "older": d.releasedCLI}
	for table, cli := range tables {
		url := d.url + "?table=" + original + "." + table
		d.shell(lockctl(t, cli, url, 0, "schema"))
		lockctl(t, cli, url, 0, "queue put mail hello")
	}
	start, finish := d.dumpScript()
	d.shell("CREATE DATABASE " + original + "_copy; USE " + original + "_copy;\n" + start + finish)
	require.Contains(t, lockctl(t, d.cli, d.url+"_copy?table=older", 64, "queue ls mail"), "copied")
	for table := range tables {
		require.NoError(t, locktest.Lock(t, dial(t, d.url+"_copy?table="+table, 0).queue(t).Take).Ack(t.Context()))
		require.Contains(t, lockctl(t, d.cli, d.url+"?table="+table, 0, "queue ls mail"), "hello")
	}
}

func testRestoredGrants(t *testing.T, d database) {
	leaseMutex(t, d.url, "deploy", 0) // creates the lock table
	heir := d.role("heir", false)
	dial(t, d.url, 0).freeze(t)
	start, finish := d.dumpScript()
	d.shell(start + finish)
	d.shell(lockctl(t, d.cli, d.url, 0, "schema"))
	require.Contains(t, lockctl(t, d.cli, heir, 75, "hold deploy --try -- true"), "month end")

	d.exec(t, "DROP PROCEDURE distributed_locks_v2_open")
	lockctl(t, d.cli, d.url, 64, "hold deploy --try -- true")
}
