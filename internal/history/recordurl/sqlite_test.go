package recordurl

import (
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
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

func TestConcurrentFirstConnection(t *testing.T) {
	t.Parallel()
	for range 50 {
		source, _, err := sqldb.ReadURL("sqlite:"+filepath.Join(t.TempDir(), "history.db"), nil, "sqlite")
		require.NoError(t, err)
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				if db, err := connectSQLite(t.Context(), source, &Options{}); assert.NoError(t, err) {
					assert.NoError(t, db.Close())
				}
			})
		}
		wg.Wait()
	}
}
