package sqldbtest

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// testMalformedRows checks that malformed rows from other programs are listed if they are held, and can be acquired if
// they are free.
func testMalformedRows(t *testing.T, d Database) {
	if d.Rubbish == nil {
		t.Skip("the database defines no malformed rows")
	}
	ctx, db, o := testwait.Context(t), d.Open(t), &sqldb.Options{Table: "rubbish"}
	require.NoError(t, d.Migrate(ctx, db, o))
	conn, err := db.Conn(ctx)
	require.NoError(t, err)
	for _, statement := range d.Rubbish {
		_, err := conn.ExecContext(ctx, statement)
		require.NoError(t, err)
	}
	require.NoError(t, conn.Close())
	c, err := d.Client(db, o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	var rows, held int
	require.NoError(t, db.QueryRowContext(ctx, "SELECT COUNT(*), SUM(CASE WHEN name LIKE 'held%' THEN 1 ELSE 0 END) FROM rubbish").Scan(&rows, &held))
	objects, err := c.Objects(ctx, recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, objects, held)
	for _, o := range objects {
		require.True(t, strings.HasPrefix(o.Name, "held"), o.Name)
		require.LessOrEqual(t, len(o.Name), 512)
		require.Len(t, o.Entries, 1)
		text, err := json.Marshal(o)
		require.NoError(t, err)
		require.Less(t, len(text), 200_000)
		if m, err := c.Mutex(o.Name, nil); err == nil && !strings.ContainsAny(o.Name, `\…`) {
			_, err = m.TryLock(ctx)
			require.ErrorIs(t, err, recipes.ErrHeld, o.Name)
			require.NoError(t, c.BreakNow(ctx, o.Name, o.Entries[0]), o.Name)
		}
	}
	names, err := db.QueryContext(ctx, "SELECT name FROM rubbish WHERE name NOT LIKE 'held%'")
	require.NoError(t, err)
	defer names.Close()
	var free []string
	for names.Next() {
		var name string
		require.NoError(t, names.Scan(&name))
		free = append(free, name)
	}
	require.NoError(t, names.Err())
	for _, name := range free {
		m := mutex(t, c, name)
		last := uint64(0)
		for range 2 {
			h, err := m.Lock(ctx)
			if name == "full" {
				require.ErrorIs(t, err, recipes.ErrInvalid)
				require.ErrorContains(t, err, "has reached its maximum")
				break
			}
			require.NoError(t, err, name)
			require.Greater(t, h.Token(), last, name)
			last = h.Token()
			require.NoError(t, h.Unlock(ctx), name)
		}
	}
}

// testPruneMalformedRows checks that pruning tolerates malformed rows, and keeps the held ones.
func testPruneMalformedRows(t *testing.T, d Database) {
	if d.Rubbish == nil {
		t.Skip("the database defines no malformed rows")
	}
	db, o := d.Open(t), &sqldb.Options{Table: "pruned_rubbish"}
	o.Lease.Client.ConnectTimeout = testwait.Timeout
	c := dial(t, d, o)
	db.SetMaxOpenConns(1) // the statements can change session settings
	for _, statement := range d.Rubbish {
		execute(t, db, strings.ReplaceAll(statement, "rubbish", o.Table))
	}
	held := countRows(t, db, o.Table, "held")
	_, err := pruneWithTrigger(t, db, c)
	require.NoError(t, err)
	require.Equal(t, held, countRows(t, db, o.Table, "held"))
	require.Equal(t, 1, countRows(t, db, o.Table, "full"))
}
