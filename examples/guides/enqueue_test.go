package guides

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

func TestSignUp(t *testing.T) {
	t.Parallel()
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "app.db"))
	require.NoError(t, err)
	db.SetMaxOpenConns(1)
	defer func() { require.NoError(t, db.Close()) }()
	_, err = db.Exec("CREATE TABLE users (email text)")
	require.NoError(t, err)
	require.NoError(t, sqlite.Migrate(t.Context(), db, nil))
	client, err := sqlite.Open(db, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	emails, err := recipes.NewQueue[Email](client, "emails", nil)
	require.NoError(t, err)

	require.NoError(t, signUp(t.Context(), db, emails, "ann@example.org"))
	item, err := emails.TakeRemaining(t.Context())
	require.NoError(t, err)
	require.Equal(t, "ann@example.org", item.Value.To)
}
