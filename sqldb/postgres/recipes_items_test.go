package postgres_test

import (
	"database/sql"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// An itemQueue calls the operations for the work queue "q".
type itemQueue struct {
	txstore.Ops
	url      string
	db       *sql.DB
	sequence uint64
}

func openItemQueue(t *testing.T, url string) *itemQueue {
	t.Helper()
	b, err := postgres.Backend(url, "")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Leaser.Close()) })
	return &itemQueue{Ops: b.Ops, url: url, db: openDB(t, url)}
}

func storedItem(fields string) []byte { return []byte(`{"write":"w"` + fields + `,"value":1}`) }

func (q *itemQueue) put(t *testing.T, fields string, ids ...string) {
	t.Helper()
	for _, id := range ids {
		_, err := q.Swap(t.Context(), txstore.Write{Register: txstore.ItemRegister("q", id), Value: storedItem(fields)})
		require.NoError(t, err)
	}
}

// take returns the concatenated IDs of the items that it has claimed.
func (q *itemQueue) take(t *testing.T, limit int) string {
	t.Helper()
	q.sequence++
	taken, _, err := q.TakeItems(t.Context(), txstore.Take{
		Session: "s", Sequence: q.sequence, Queue: "q", Limit: limit, Now: time.Now(), ID: fmt.Sprint(q.sequence),
	})
	assert.NoError(t, err)
	var ids strings.Builder
	for _, rows := range taken {
		ids.WriteString(rows.Claim.Queue.Name[2:])
	}
	return ids.String()
}

func TestItemIndex(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	for name, test := range map[string]func(*testing.T, *itemQueue){
		"headers":       testItemHeaders,
		"locked name":   testLockedItemName,
		"old items":     testOldItems,
		"missing parts": testMissingItemParts,
		"large table":   testLargeItemTable,
		"grants":        testItemGrants,
		"housekeeping":  testItemHousekeeping,
		"many due":      testManyDueItems,
		"commits":       testItemCommits,
		"last ack":      testLastAckIsDurable,
		"hints":         testConcurrentItemHints,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := openItemQueue(t, server.Database(t))
			require.NoError(t, postgres.Migrate(t.Context(), q.db, nil))
			require.NoError(t, q.OpenSession(t.Context(), "s", time.Hour))
			test(t, q)
		})
	}
}

// testItemHeaders compares the SQL functions with their reference.
func testItemHeaders(t *testing.T, q *itemQueue) {
	items := [][]byte{{}, []byte("\x00\xff"), []byte(`{"write":"w","priority":1}`), []byte(`{"x":1,"priority":1,"value":1}`)}
	for _, field := range []string{"priority", "first", "attempts", "dead", "due"} {
		for _, value := range []string{
			"", "0", "5", "-5", "1.5", "-", "\xff\x00\\", `""`, `"é\""`, "9223372036854775807", "9223372036854775808", "-9223372036854775808",
			`"2028-02-29T23:59:59.0000001Z"`, `"2027-02-29T00:00:00Z"`, `"2027-13-01T00:00:00Z"`, `"2027-01-00T00:00:00Z"`,
			`"0000-01-01T00:00:00Z"`, `"9999-12-31T23:59:59Z"`, `"2027-01-01T00:00:00+01:00"`,
		} {
			items = append(items, storedItem(`,"`+field+`":`+value))
		}
	}
	type key struct {
		list     string
		rank     int64
		position uint64
		counted  []byte
	}
	for _, item := range items {
		h := dispatch.ReadHeader(item, 7)
		want, got := key{"r", ^h.Priority, h.Position, nil}, key{}
		if h.Dead {
			want.list = "d"
		} else if h.Due.Unix() > 0 {
			want.list, want.rank = "w", h.Due.Add(time.Microsecond-1).UnixMicro()
		}
		if h.Fresh {
			want.counted = dispatch.FirstAttempt(item, 7)
		}
		require.NoError(t, q.db.QueryRow(`SELECT left(lease, 1), updates, token, distributed_locks_v1_attempt($1, 7)
			FROM distributed_locks_v1_sort_key('\x710061', 7, $1, NULL)`, item).Scan(&got.list, &got.rank, &got.position, &got.counted))
		require.Equal(t, want, got, "%q", item)
	}
}

// testLockedItemName checks that an unrelated write to the same stripe does not change the order.
func testLockedItemName(t *testing.T, q *itemQueue) {
	q.put(t, "", "a", "b")
	tx, err := q.db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	_, err = tx.Exec(`SELECT distributed_locks_v1_lock(distributed_locks_v1_stripe('\x710061'))`)
	require.NoError(t, err)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { assert.Equal(t, "a", q.take(t, 1)) })
	testwait.Eventually(t, "the wait", func() bool {
		return count(t, q.db, "pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'") == 1
	})
	require.NoError(t, tx.Commit())
}

// downgrade imitates the script of version 1.
func downgrade(t *testing.T, db *sql.DB) {
	exec(t, db, "ALTER FUNCTION distributed_locks_v1_stripe STRICT", "DROP FUNCTION distributed_locks_v1_open")
}

func testOldItems(t *testing.T, q *itemQueue) {
	q.put(t, "", "a", "b")
	require.Equal(t, "a", q.take(t, 1))
	q.put(t, `,"priority":1`, "c")
	q.put(t, `,"dead":"x"`, "d")
	exec(t, q.db, "UPDATE distributed_locks_entries SET lease = '', updates = 0, token = 0")
	_, err := q.TallyItems(t.Context(), "q", false, time.Now())
	require.ErrorIs(t, err, dispatch.ErrUnsupported)
	require.Equal(t, "cb", q.take(t, 2))

	downgrade(t, q.db)
	exec(t, q.db, `UPDATE distributed_locks_entries SET value = '`+string(storedItem(""))+`' WHERE name = '\x710064'`)
	_, err = q.PeekItems(t.Context(), "q", time.Now())
	require.ErrorIs(t, err, dispatch.ErrUnsupported)
	require.NoError(t, postgres.Migrate(t.Context(), q.db, nil))
	tallies, err := q.TallyItems(t.Context(), "q", false, time.Now())
	require.NoError(t, err)
	require.Equal(t, []dispatch.Tally{{Queue: "q", Claimed: 3, Ready: 1, Oldest: "d"}}, tallies)
	require.Equal(t, "d", q.take(t, 1))
}

func testMissingItemParts(t *testing.T, q *itemQueue) {
	for _, object := range []string{"INDEX distributed_locks_by_order", "FUNCTION distributed_locks_v1_take"} {
		exec(t, q.db, "DROP "+object)
		_, _, err := q.TakeItems(t.Context(), txstore.Take{Session: "s", Sequence: 1, Queue: "q", Limit: 1})
		require.ErrorIs(t, err, dispatch.ErrUnsupported)
		require.ErrorContains(t, err, "lockctl schema")
		q.put(t, "", object)
		exec(t, q.db, postgres.RecipesDDL("distributed_locks"))
		require.Equal(t, object, q.take(t, 1))
	}
}

// testLargeItemTable checks that the index is built while clients write, and after an interrupted attempt.
func testLargeItemTable(t *testing.T, q *itemQueue) {
	exec(t, q.db, "DROP INDEX distributed_locks_by_order", "ALTER TABLE distributed_locks_entries SET (fillfactor = 10)",
		`INSERT INTO distributed_locks_entries SELECT 'rate', int4send(i), 0, '', 1, 0, NULL, '', 0, repeat('x', 500)::bytea, now()
		FROM generate_series(1, 4200) i`, postgres.RecipesDDL("distributed_locks"))
	_, err := q.db.Exec("CREATE UNIQUE INDEX CONCURRENTLY distributed_locks_by_order ON distributed_locks_entries (space)")
	require.ErrorContains(t, err, "could not create unique index")
	_, err = q.PeekItems(t.Context(), "q", time.Now())
	require.ErrorIs(t, err, dispatch.ErrUnsupported)

	tx, err := q.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	require.NoError(t, err)
	_, err = tx.Exec("SELECT 1")
	require.NoError(t, err)
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() { assert.NoError(t, postgres.Migrate(t.Context(), q.db, nil)) })
		testwait.Eventually(t, "the build", func() bool { return count(t, q.db, "pg_stat_progress_create_index WHERE phase LIKE '%snapshots'") == 1 })
	}
	q.put(t, "", "a")
	require.NoError(t, tx.Commit())
	wg.Wait()
	require.Equal(t, "a", q.take(t, 1))

	page, err := os.ReadFile("../../docs/reference/stores/postgresql.md")
	require.NoError(t, err)
	require.Contains(t, strings.ReplaceAll(string(page), "\n", " "), "CREATE INDEX CONCURRENTLY "+postgres.ItemIndex("distributed_locks"))
}

// testItemGrants upgrades a database in which new functions are not public.
func testItemGrants(t *testing.T, q *itemQueue) {
	exec(t, q.db, "CREATE ROLE app LOGIN", "CREATE ROLE viewer LOGIN", "ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC",
		"REVOKE ALL ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC", "GRANT ALL ON ALL FUNCTIONS IN SCHEMA public TO app, viewer",
		"DROP FUNCTION distributed_locks_v1_sort_key, distributed_locks_v1_tally", postgres.RecipesDDL("distributed_locks"))
	as := func(role string, use permission.Use) *itemQueue {
		exec(t, q.db, documentedGrants(role, use)...)
		return openItemQueue(t, strings.Replace(q.url, "://postgres@", "://"+role+"@", 1))
	}
	app, viewer := as("app", permission.Queues), as("viewer", permission.View)
	app.put(t, "", "a", "b")
	require.Equal(t, "a", app.take(t, 1))
	tallies, err := viewer.TallyItems(t.Context(), "", true, time.Now())
	require.NoError(t, err)
	require.Equal(t, []dispatch.Tally{{Queue: "q", Claimed: 1, Ready: 1, Oldest: "b"}}, tallies)
	rows, _, err := viewer.PageItems(t.Context(), txstore.Page{Queue: "q", State: dispatch.Ready, Now: time.Now(), Limit: 5})
	require.NoError(t, err)
	require.Len(t, rows, 1)
	snapshot, err := viewer.ReadExcept(t.Context(), driver.Scope{Prefix: true}, []string{"q"})
	require.NoError(t, err)
	require.Len(t, snapshot.Rows, 1)
}

func testItemHousekeeping(t *testing.T, q *itemQueue) {
	q.put(t, "", "a")
	require.Equal(t, "a", q.take(t, 1))
	exec(t, q.db, "DELETE FROM distributed_locks_entries WHERE space = 'claim'")
	require.NoError(t, q.Prune(t.Context()))
	require.Equal(t, "a", q.take(t, 1), "an operator has deleted the claim")

	exec(t, q.db, `DO $$ BEGIN
		PERFORM distributed_locks_v1_swap('rate', 'r', (e).version, '2', true) FROM distributed_locks_v1_swap('rate', 'r', 0, '1', true);
		ASSERT pg_stat_get_xact_tuples_hot_updated('distributed_locks_entries'::regclass) = 1, 'the index prevents HOT updates';
	END $$`)
}

// testManyDueItems checks that delivery starts before all due items are in the ready list.
func testManyDueItems(t *testing.T, q *itemQueue) {
	items := make([]txstore.Write, 1100)
	for i := range items {
		items[i] = txstore.Write{Register: txstore.ItemRegister("q", fmt.Sprint(i)), Value: storedItem(`,"due":"2020-01-01T00:00:00Z"`)}
	}
	_, err := q.CreateItems(t.Context(), items)
	require.NoError(t, err)
	require.Equal(t, "012", q.take(t, 3))
	require.Equal(t, "345", q.take(t, 3))
}
