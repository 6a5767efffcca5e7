package mysql_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

func TestItemIndex(t *testing.T) {
	t.Parallel()
	runEach(t, map[string]func(*testing.T, testDB){
		"writes of version 1": testStaleItems,
		"upgrade":             testItemUpgrade,
		"many due items":      testManyDueItems,
		"uncommitted item":    testUncommittedItem,
	})
}

// A testQueue calls the operations on the work queue "q".
type testQueue struct {
	testDB
	t        *testing.T
	items    txstore.ItemOps
	sequence uint64
}

func newTestQueue(t *testing.T, d testDB) *testQueue {
	require.NoError(t, mysql.Migrate(t.Context(), d.admin, nil))
	ops := d.ops(t, "root")
	require.NoError(t, ops.OpenSession(t.Context(), "worker", time.Hour))
	return &testQueue{testDB: d, t: t, items: ops}
}

func storedItem(fields string) []byte { return []byte(`{"write":"W"` + fields + `,"value":1}`) }

func numbered(n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint(i))
	}
	return ids
}

func (q *testQueue) put(fields string, ids ...string) {
	var writes []txstore.Write
	for _, id := range ids {
		writes = append(writes, txstore.Write{Register: txstore.ItemRegister("q", id), Value: storedItem(fields)})
	}
	_, err := q.items.CreateItems(testwait.Context(q.t), writes)
	require.NoError(q.t, err)
}

// writeOld creates or replaces items as the procedures of version 1 do.
func (q *testQueue) writeOld(fields string, ids ...string) {
	var version int64
	require.NoError(q.t, q.admin.QueryRow("SELECT revision FROM distributed_locks_revision").Scan(&version))
	var rows []string
	for _, id := range ids {
		version++
		rows = append(rows, fmt.Sprintf("('item', x'7100%x', 0, '', %d, 0, '', '', x'%x', 1, 0)", id, version, storedItem(fields)))
	}
	exec(q.t, q.admin, fmt.Sprint("UPDATE distributed_locks_revision SET revision = ", version), "INSERT INTO distributed_locks_entries VALUES "+
		strings.Join(rows, ",")+" ON DUPLICATE KEY UPDATE version = VALUES(version), value = VALUES(value)")
}

func (q *testQueue) tryTake(limit int) ([]txstore.TakenRows, error) {
	q.sequence++
	taken, _, err := q.items.TakeItems(testwait.Context(q.t), txstore.Take{
		Session: "worker", Sequence: q.sequence, Queue: "q", Limit: limit, Now: time.Now(), ID: fmt.Sprint("worker-", q.sequence),
	})
	return taken, err
}

func (q *testQueue) take(limit int) (ids []string) {
	taken, err := q.tryTake(limit)
	require.NoError(q.t, err)
	for _, rows := range taken {
		ids = append(ids, rows.Claim.Queue.Name[2:])
	}
	return ids
}

func (q *testQueue) list(state dispatch.State) (ids []string) {
	for page := (txstore.Page{Queue: "q", State: state, Now: time.Now(), Limit: 1}); ; {
		rows, cursor, err := q.items.PageItems(q.t.Context(), page)
		require.NoError(q.t, err)
		for _, row := range rows {
			ids = append(ids, row.Queue.Name[2:])
		}
		page.Cursor = cursor
		if cursor == "" {
			return ids
		}
	}
}

func (q *testQueue) ready() bool {
	peeked, err := q.items.PeekItems(q.t.Context(), "q", time.Now())
	require.NoError(q.t, err)
	return peeked.Ready
}

func testStaleItems(t *testing.T, d testDB) {
	q := newTestQueue(t, d)
	q.put(`,"dead":"x"`, "revived")
	q.put("", "claimed")
	q.take(1)
	require.False(t, q.ready())
	q.writeOld("", "revived", "claimed")
	require.True(t, q.ready())
	q.put("", "buried", "postponed", "kept")
	q.writeOld(`,"dead":"x"`, "buried")
	q.writeOld(`,"due":"2200-01-01T00:00:00Z"`, "postponed")
	q.writeOld(`,"priority":1`, "urgent", "claimed")
	q.writeOld(`,"first":5,"due":"2200-02-31T00:00:00Z"`, "tie1", "tie2")
	q.writeOld(`,"first":4,"priority":-1`, "oldest")

	d.createUser(t, "viewer", permission.MySQL(false).Needs(permission.View))
	viewer := &testQueue{t: t, items: d.ops(t, "viewer")}
	ready := []string{"urgent", "tie1", "tie2", "revived", "kept", "oldest"}
	check := func() {
		tallies, err := viewer.items.TallyItems(t.Context(), "q", false, time.Now())
		require.NoError(t, err)
		require.Equal(t, []dispatch.Tally{{Queue: "q", Dead: 1, Claimed: 1, Delayed: 1, Ready: len(ready), Oldest: "oldest"}}, tallies)
		for state, want := range map[dispatch.State][]string{
			dispatch.Ready: ready, dispatch.Dead: {"buried"}, dispatch.Delayed: {"postponed"}, dispatch.Claimed: {"claimed"},
		} {
			require.Equal(t, want, viewer.list(state))
		}
	}
	check()
	exec(t, d.admin, "CALL distributed_locks_v2_repair()")
	check()
	q.writeOld(`,"dead":"x"`, "urgent")
	require.Equal(t, ready[1:], q.take(10))
	require.False(t, q.ready())
}

func testItemUpgrade(t *testing.T, d testDB) {
	q := newTestQueue(t, d)
	diagnosis := func() string {
		var report checkup.Report
		require.NoError(t, mysql.Diagnose(t.Context(), d.url("root"), &report))
		return fmt.Sprint(&report)
	}
	exec(t, d.admin, "ALTER TABLE distributed_locks_entries DROP KEY by_version")
	q.put("", "first")
	q.writeOld("", numbered(300)...)
	q.writeOld(`,"priority":1`, "urgent")
	_, takeErr := q.tryTake(1)
	_, peekErr := q.items.PeekItems(t.Context(), "q", time.Now())
	_, tallyErr := q.items.TallyItems(t.Context(), "q", false, time.Now())
	for _, err := range []error{takeErr, peekErr, tallyErr} {
		require.ErrorIs(t, err, dispatch.ErrUnsupported)
		require.ErrorContains(t, err, "Migrate")
	}
	require.Contains(t, diagnosis(), "index of work items")
	c := dialRecipes(t, d.url("root"), existing)
	useRecipes(t, c, c)

	require.NoError(t, mysql.Migrate(t.Context(), d.admin, nil))
	require.NotContains(t, diagnosis(), "index of work items")
	require.Equal(t, []string{"urgent", "first", "0"}, q.take(3))

	q.writeOld(`,"dead":"x"`, numbered(1001)...)
	_, err := q.items.TallyItems(t.Context(), "q", false, time.Now())
	require.ErrorIs(t, err, dispatch.ErrUnsupported)
	require.Empty(t, q.take(1), "the items beyond the first batch are dead too")
}

func testManyDueItems(t *testing.T, d testDB) {
	q := newTestQueue(t, d)
	q.put(`,"due":"2020-01-01T00:00:00Z"`, numbered(300)...)
	require.Equal(t, []string{"0", "1"}, q.take(2))
	require.NotZero(t, d.count(t, "distributed_locks_entries WHERE space = 'item' AND id LIKE '%w%'"), "promotion is bounded")
}

func testUncommittedItem(t *testing.T, d testDB) {
	q := newTestQueue(t, d)
	q.put("", "a")
	var key string
	var version int64
	require.NoError(t, d.admin.QueryRow("SELECT id, version FROM distributed_locks_entries WHERE space = 'item'").Scan(&key, &version))
	tx := d.begin(t)
	_, err := tx.Exec("INSERT INTO distributed_locks_entries VALUES ('item', x'710062', 0, ?, ?, 0, '', '', ?, 1, ?)",
		key, version, storedItem(""), version)
	require.NoError(t, err)
	q.put("", "c")
	taken, err := q.tryTake(3)
	require.NoError(t, err)
	require.Len(t, taken, 2)
	for _, rows := range taken {
		_, err = q.items.CompleteItems(testwait.Context(t), []txstore.Completion{{Claim: rows.Claim.Key, Version: rows.Item.Version}}, false)
		require.NoError(t, err)
	}
	require.False(t, q.ready())
	require.NoError(t, tx.Commit())
	require.Equal(t, []string{"b"}, q.take(3))
}
