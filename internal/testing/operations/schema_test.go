package operations_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

const outdated = "lacks the fixes of version 2"

// underReleasedLoad calls upgrade while a worker of the released version drains a queue in that version's schema. It checks
// that the worker gets every item exactly once, and that a hold from before remains valid.
func underReleasedLoad(t *testing.T, d database, upgrade func()) {
	if d.shell != nil {
		d.shell(lockctl(t, d.releasedCLI, d.url, 0, "schema"))
	}
	lockctl(t, d.releasedCLI, d.url, 0, "queue put mail 0 --id 0")
	key := strings.TrimSpace(command(t, "", d.releasedCLI, "--backend", d.url, "acquire", "deploy", "--for", "1h"))
	log := filepath.Join(t.TempDir(), "done")
	worker := exec.CommandContext(t.Context(), d.releasedCLI, "--backend", d.url, "queue", "take", "mail", "--follow", "--", "sh", "-c", `echo $LOCKCTL_ID >>"$0"`, log)
	require.NoError(t, worker.Start())
	t.Cleanup(func() { _ = worker.Wait() }) // killed
	done := func() []string {
		text, _ := os.ReadFile(log) // missing at first
		return strings.Fields(string(text))
	}
	ids := []string{"0"}
	load, stop := context.WithCancel(t.Context())
	defer stop()
	producer := locktest.Async(load, func(ctx context.Context) (any, error) {
		for ctx.Err() == nil {
			ids = append(ids, fmt.Sprint(len(ids)))
			if out, err := exec.Command(d.releasedCLI, "--backend", d.url, "queue", "put", "mail", "x", "--id", ids[len(ids)-1]).CombinedOutput(); err != nil {
				return nil, fmt.Errorf("%w: %s", err, out)
			}
		}
		return nil, nil
	})
	testwait.Eventually(t, "the load to start", func() bool { return len(done()) > 2 })
	upgrade()
	stop()
	producer.Granted(t)
	require.NotContains(t, lockctl(t, d.cli, d.url, 0, "ls"), outdated)
	dial(t, d.url, 0).put(t, "last")
	testwait.Eventually(t, "the worker to finish", func() bool { return len(done()) > len(ids) })
	require.ElementsMatch(t, append(ids, "last"), done())
	lockctl(t, d.cli, d.url, 0, "renew --for 1m "+key)
	require.True(t, d.expiresLate("deploy"))
}

func testUpgrade(t *testing.T, d database) {
	underReleasedLoad(t, d, func() {
		var clients sync.WaitGroup
		for range 4 {
			clients.Go(func() { dial(t, d.url, 0) })
		}
		clients.Wait()
	})
}

// testPrintedUpgrade has a user who may not run DDL, and an administrator who applies the script.
func testPrintedUpgrade(t *testing.T, d database) {
	underReleasedLoad(t, d, func() {
		url := d.role("app", true)
		c := dial(t, url, 0)
		require.Len(t, c.warnings, 1)
		require.Contains(t, <-c.warnings, outdated)
		hold := locktest.Lock(t, c.mutex(t, "during").Lock)
		d.shell(lockctl(t, d.cli, d.url, 0, "schema"))
		locktest.Unlock(t, hold)
		require.Empty(t, lockctl(t, d.cli, url, 0, "hold during -- true"))
	})
}

// testSecondSchema upgrades schema 2 and rolls it back. That schema is only slower, so clients must not warn about it.
func testSecondSchema(t *testing.T, d database) {
	const advice = "faster with version 3"
	doctor := func() string {
		out, _ := exec.Command(d.cli, "--backend", d.url, "doctor").CombinedOutput() // the test server has other findings
		return string(out)
	}
	var url string
	drain := func(program string) {
		command(t, "1\n2\n3\n", program, "--backend", url, "queue", "put", "batch", "--lines", "-")
		require.Equal(t, "123", strings.Join(strings.Fields(lockctl(t, program, url, 0, "queue take batch --drain -q -- cat")), ""))
	}
	underReleasedLoad(t, d, func() {
		url = d.role("restricted", true)
		drain(d.cli)
		require.Contains(t, doctor(), advice)
		require.Empty(t, dial(t, d.url, 0).warnings)
		require.NotContains(t, doctor(), advice)
		drain(d.cli)
		drain(d.releasedCLI)
	})
	d.shell(lockctl(t, d.releasedCLI, d.url, 0, "schema"))
	require.Contains(t, doctor(), advice)
	drain(d.cli)
}

// testUpgradeByAdministrator checks that the owner can still run the script after a superuser's client has added objects.
func testUpgradeByAdministrator(t *testing.T, d database) {
	d.exec(t, "CREATE ROLE schema_owner", "GRANT CREATE ON SCHEMA public TO schema_owner")
	d.shell("SET ROLE schema_owner;\n" + lockctl(t, d.releasedCLI, d.url, 0, "schema"))
	require.Empty(t, dial(t, d.url, 0).warnings)
	d.shell("SET ROLE schema_owner;\n" + lockctl(t, d.cli, d.url, 0, "schema"))
	require.Zero(t, query[int](t, d.admin, "SELECT count(*) FROM pg_tables WHERE schemaname = 'public' AND tableowner <> 'schema_owner'"))
}

func testOneMissingFunction(t *testing.T, d database) {
	dial(t, d.url, 0).put(t, "first")
	d.exec(t, "DROP FUNCTION distributed_locks_v1_finish_one")
	require.Contains(t, lockctl(t, d.cli, d.url, 64, "queue ls mail"), "the schema is incomplete")
	out, _ := exec.Command(d.cli, "--backend", d.url, "doctor").CombinedOutput() // fails
	require.Contains(t, string(out), "the schema for recipes is incomplete")
	require.Contains(t, lockctl(t, d.cli, d.url, 0, "queue take mail --drain -- cat"), "first")
}

func testSecondRole(t *testing.T, d database) {
	leaseMutex(t, d.url, "deploy", 0) // creates the lock table
	early := d.role("early", false)
	require.Contains(t, lockctl(t, d.cli, early, 77, "hold deploy --try -- true"), "leases=true")
	dial(t, d.url, 0).freeze(t)
	if d.admin != nil { // the new tables have inherited the grants
		require.Contains(t, lockctl(t, d.cli, early, 75, "hold deploy --try -- true"), "month end")
		require.Empty(t, lockctl(t, d.cli, early, 0, "hold other -- true"))
	}
	late := d.role("late", false)
	if d.shell != nil {
		d.shell(lockctl(t, d.cli, d.url, 0, "schema")) // grants nothing, because no table is new
	}
	for _, command := range []string{"hold deploy --try -- true", "ls", "queue ls mail"} {
		require.Contains(t, lockctl(t, d.cli, late, 77, command), "leases=true")
	}
}

func testLatin1(t *testing.T, d database) {
	const name = "export/zürich"
	d.exec(t, "CREATE DATABASE legacy ENCODING 'LATIN1' TEMPLATE template0")
	url := "postgres://postgres@" + d.addr + "/legacy?sslmode=disable"
	plain := leaseMutex(t, url, name, 0)
	queued, err := dial(t, url, 0).Mutex(name, &recipes.MutexOptions{Label: "7 – hotfix"})
	require.NoError(t, err)
	lease := locktest.Lock(t, plain.Lock)
	_, err = queued.TryLock(t.Context())
	require.ErrorIs(t, err, recipes.ErrHeld)
	_, err = dial(t, url+"&client_encoding=UTF8", 0).mutex(t, name).Lock(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	locktest.Unlock(t, lease)
	locktest.Lock(t, queued.Lock)
	_, err = plain.TryLock(t.Context())
	locktest.RequireHeldBy(t, err, "7 – hotfix")
}

// testRenamedSchema also reuses the former name, so that stale functions would find tables there.
func testRenamedSchema(t *testing.T, d database) {
	dial(t, d.url, 0).freeze(t)
	d.exec(t, `ALTER SCHEMA public RENAME TO "Renamed"`, "CREATE SCHEMA public")
	dial(t, d.url+"&schema=public", 0)
	renamed := d.url + "&schema=Renamed"
	require.Contains(t, lockctl(t, d.cli, renamed, 64, "freeze --list"), "the schema is incomplete")
	require.Contains(t, lockctl(t, d.cli, renamed, 75, "hold deploy --try -- true"), "month end")
	require.Contains(t, lockctl(t, d.cli, renamed, 0, "freeze --list"), "month end")
}

func testScriptWithOtherSchemas(t *testing.T, d database) {
	d.exec(t, "CREATE SCHEMA locks")
	d.shell(lockctl(t, d.cli, d.url+"&options=-csearch_path%3Dlocks", 0, "schema"))
	script := lockctl(t, d.cli, d.url, 0, "schema")
	d.shell("SET search_path = public, locks;\n" + script)
	require.Zero(t, query[int](t, d.admin, "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"))

	d.exec(t, "CREATE SCHEMA AUTHORIZATION CURRENT_USER") // a tenant, with the default search_path
	config, err := pgconn.ParseConfig(d.url)
	require.NoError(t, err)
	var notices strings.Builder
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { notices.WriteString(n.Message) }
	conn, err := pgconn.ConnectConfig(t.Context(), config)
	require.NoError(t, err)
	require.NoError(t, conn.Exec(t.Context(), script).Close())
	require.NoError(t, conn.Close(t.Context()))
	require.Contains(t, notices.String(), "do not exclude locks in locks.distributed_locks")
	require.Equal(t, 2, query[int](t, d.admin, "SELECT count(*) FROM pg_tables WHERE tablename = 'distributed_locks_entries'"))
}

// testDroppedTables checks that a running client does not keep waiting for a restore that nobody has started.
func testDroppedTables(t *testing.T, d database) {
	c := dial(t, d.url, 0)
	c.put(t, "first")
	d.exec(t, "DROP TABLE distributed_locks_entries CASCADE")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	_, err := takeAcrossSessions(ctx, c.queue(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorIs(t, err, recipes.ErrNoStore)
}

// testOneMissingTable checks that requests on the remaining tables do not make a missing one look like a restore.
func testOneMissingTable(t *testing.T, d database) {
	c := dial(t, d.url, time.Hour)
	counter, err := c.Counter("other")
	require.NoError(t, err)
	reportsInvalid := func() bool {
		time.Sleep(6 * time.Second) // the client calls less often than it would retry
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.queue(t).Put(ctx, "item", nil)
		_, _ = counter.Get(t.Context()) // does not need the table
		return errors.Is(err, recipes.ErrInvalid)
	}
	c.put(t, "first")
	d.exec(t, "ALTER TABLE distributed_locks_changes RENAME TO renamed")
	require.Eventually(t, reportsInvalid, 2*time.Minute, time.Millisecond)

	d.exec(t, "ALTER TABLE renamed RENAME TO distributed_locks_changes")
	c.put(t, "second")
	d.exec(t, "ALTER TABLE distributed_locks_changes RENAME TO renamed")
	require.False(t, reportsInvalid(), "this could be a restore again")
}
