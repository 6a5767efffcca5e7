package recordurl

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/sqldb"
)

func TestNewConnectionReadsDuringWrite(t *testing.T) {
	t.Parallel()
	source, _, err := sqldb.ReadURL("sqlite:"+filepath.Join(t.TempDir(), "history.db"), nil, "sqlite")
	require.NoError(t, err)
	db, err := connectSQLite(t.Context(), source, &Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	write, err := db.BeginTx(t.Context(), nil) // takes the write lock and the only connection
	require.NoError(t, err)
	defer func() { require.NoError(t, write.Rollback()) }()

	const incremental = 2
	var mode int
	require.NoError(t, db.QueryRowContext(t.Context(), "PRAGMA auto_vacuum").Scan(&mode))
	require.Equal(t, incremental, mode)
}
