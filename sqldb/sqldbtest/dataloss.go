package sqldbtest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// testDataLoss removes a held lock from the table in several ways. The holder must learn of the loss at a
// renewal, and the next holder must get a larger token.
func testDataLoss(t *testing.T, d Database) {
	tier.RealTime(t)
	for table, statements := range map[string][]string{
		"emptied":  {"DELETE FROM emptied"},
		"removed":  {"DROP TABLE removed"},
		"restored": {"DELETE FROM restored", "INSERT INTO restored SELECT * FROM restored_backup"},
	} {
		t.Run(table, func(t *testing.T) {
			t.Parallel()
			ctx, db := testwait.Context(t), d.Open(t)
			o := &sqldb.Options{Table: table, Lease: recipes.LeaseOptions{TTL: 2 * suite.ShortTTL}}
			m := mutex(t, dial(t, d, o), "job")
			require.NoError(t, m.Do(ctx, func(context.Context, *recipes.Hold) error { return nil }))
			_, err := db.ExecContext(ctx, "CREATE TABLE "+table+"_backup AS SELECT * FROM "+table)
			require.NoError(t, err)
			hold, err := m.Lock(ctx)
			require.NoError(t, err)
			for _, statement := range statements {
				_, err := db.ExecContext(ctx, statement)
				require.NoError(t, err)
			}
			testwait.Await(t, hold.Context().Done(), "the hold to end")
			var lost *recipes.LostError
			require.ErrorAs(t, context.Cause(hold.Context()), &lost)
			require.NotEqual(t, recipes.LostExpired, lost.Reason, "a renewal reports the loss before the deadline does")

			next, err := mutex(t, dial(t, d, o), "job").Lock(ctx)
			require.NoError(t, err)
			require.Greater(t, next.Token(), hold.Token())
			require.NoError(t, next.Unlock(ctx))
		})
	}
}
