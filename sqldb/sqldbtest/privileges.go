package sqldbtest

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// Rights describes how to grant privileges in a database. The statements are format strings.
type Rights struct {
	User    string // creates a user; takes the user name
	OnTable string // grants table privileges; takes the privileges, table and user
	Open    func(user string) (*sql.DB, error)
}

// testDocumentedPrivileges checks that a lease client's privileges, which are the same in each database, also suffice for Guard.
func testDocumentedPrivileges(t *testing.T, d Database) {
	if d.Rights.User == "" {
		t.Skip("the database has no privileges")
	}
	ctx, admin := testwait.Context(t), d.Open(t)
	openAs := func(user string, grants ...string) *sql.DB {
		t.Helper()
		for _, statement := range append([]string{fmt.Sprintf(d.Rights.User, user)}, grants...) {
			_, err := admin.ExecContext(ctx, statement)
			require.NoError(t, err)
		}
		db, err := d.Rights.Open(user)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		return db
	}
	o := &sqldb.Options{Table: "granted"}
	var privileges []string
	for _, p := range permission.PostgreSQL(true).Needs(permission.Locks) {
		privileges = append(privileges, p.Action)
	}
	require.NoError(t, d.Migrate(ctx, admin, o))
	db := openAs("locker", fmt.Sprintf(d.Rights.OnTable, strings.Join(privileges, ", "), o.Table, "locker"))
	c, err := d.Client(db, o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	m := mutex(t, c, "job")
	for range 2 {
		h, err := m.Lock(ctx)
		require.NoError(t, err)
		_, err = m.TryLock(ctx)
		require.ErrorIs(t, err, recipes.ErrHeld)
		require.NoError(t, h.Publish(ctx, "renewed"))
		tx, err := db.BeginTx(ctx, nil)
		require.NoError(t, err)
		require.NoError(t, d.Guard(ctx, tx, h, o))
		require.NoError(t, tx.Commit())
		objects, err := c.Objects(ctx, recipes.Filter{})
		require.NoError(t, err)
		require.Len(t, objects, 1)
		require.NoError(t, h.Unlock(ctx))
	}
}
