package sqldbtest

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// Rights describes how to grant privileges in a database. The statements are format strings.
type Rights struct {
	Page      string // the store's page in docs/reference/stores
	User      string // creates a user; takes the user name
	OnTable   string // grants table privileges; takes the privileges, table and user
	ToMigrate string // grants the privileges that Migrate needs; takes the privileges and user
	Open      func(user string) (*sql.DB, error)
}

// documented returns the privileges that the page lists for locking, and the additional ones for Migrate.
func (r Rights) documented(t testing.TB) (table, migrate string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "stores", r.Page))
	require.NoError(t, err)
	found := regexp.MustCompile(`(?m)^- Locking requires (.*)\n- .MigrateLeases. also requires (.*)$`).FindSubmatch(text)
	require.NotNil(t, found)
	list := func(text []byte) string {
		var rights []string
		for _, m := range regexp.MustCompile("`([A-Z]+)`").FindAllSubmatch(text, -1) {
			rights = append(rights, string(m[1]))
		}
		return strings.Join(rights, ", ")
	}
	return list(found[1]), list(found[2])
}

// testDocumentedPrivileges checks that the privileges listed on the store's page are sufficient.
func testDocumentedPrivileges(t *testing.T, d Database) {
	if d.Rights.Page == "" {
		t.Skip("the database has no privileges")
	}
	ctx, admin := testwait.Context(t), d.Open(t)
	table, migrate := d.Rights.documented(t)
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
	require.NoError(t, d.Migrate(ctx, admin, o))
	db := openAs("locker", fmt.Sprintf(d.Rights.OnTable, table, o.Table, "locker"))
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
	migrator := openAs("maker", fmt.Sprintf(d.Rights.ToMigrate, migrate, "maker"))
	require.NoError(t, d.Migrate(ctx, migrator, &sqldb.Options{Table: "made"}))
}
