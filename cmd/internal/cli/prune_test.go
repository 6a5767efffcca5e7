package cli

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func TestPruneDeletesRows(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "locks.db")
	lockctl := func(want int, args ...string) string {
		code, stderr := runSubprocess(t, "sqlite:"+file, args...)
		require.Equal(t, want, code, stderr)
		return stderr
	}
	require.Contains(t, lockctl(cmdutil.ExitOK, "prune"), "no lock table")
	require.NoFileExists(t, file)
	lockctl(cmdutil.ExitOK, "hold", "recent", "--", "true")
	db, err := sql.Open("sqlite", file)
	require.NoError(t, err)
	defer db.Close()
	for _, tc := range []struct {
		args                 []string
		code, rows, triggers int
	}{
		{[]string{"prune", "--timeout", "1ns"}, cmdutil.ExitNotAcquired, 2, 0},
		{[]string{"prune", "--unused", "50000d"}, cmdutil.ExitOK, 2, 0},
		{[]string{"prune", "--no-old-clients"}, cmdutil.ExitOK, 1, 0},
		{[]string{"prune"}, cmdutil.ExitOK, 1, 1},
	} {
		_, err := db.Exec("REPLACE INTO distributed_locks VALUES ('old', '', 7, '', '2001-01-01', '2001-01-01')")
		require.NoError(t, err)
		lockctl(tc.code, tc.args...)
		var rows, triggers int
		const query = "SELECT COUNT(*), (SELECT COUNT(*) FROM sqlite_master WHERE type = 'trigger') FROM distributed_locks"
		require.NoError(t, db.QueryRow(query).Scan(&rows, &triggers))
		require.Equal(t, [2]int{tc.rows, tc.triggers}, [2]int{rows, triggers}, tc.args)
	}
}
