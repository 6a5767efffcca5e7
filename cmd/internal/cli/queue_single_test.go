package cli

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// A worker may take its next item in the request that acknowledges the current one.
func TestTakeOfOneItemClaimsNoOther(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "locks.db")
	for _, value := range []string{"1", "2"} {
		outputOn(t, "sqlite:"+file, "queue", "put", "mails", value)
	}
	code, _, stderr := run(t, []string{"LOCKCTL_BACKEND=sqlite:" + file}, "queue", "take", "mails", "--", "/bin/sh", "-c", ":")
	require.Zero(t, code, stderr)

	db, err := sql.Open("sqlite", file)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	var left string
	require.NoError(t, db.QueryRow("SELECT value FROM distributed_locks_entries WHERE space = 'item'").Scan(&left))
	require.NotContains(t, left, `"first"`, "a claim records the item's position")
}
