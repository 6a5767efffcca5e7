package sqlite_test

import (
	"database/sql"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// TestLibraryVersion checks that the included SQLite supports RETURNING, and reports its version to "make versions".
func TestLibraryVersion(t *testing.T) {
	t.Parallel()
	db, err := sql.Open("sqlite", ":memory:")
	require.NoError(t, err)
	defer db.Close()
	var version string
	require.NoError(t, db.QueryRow("SELECT sqlite_version()").Scan(&version))
	var minor int
	_, err = fmt.Sscanf(version, "3.%d", &minor)
	require.NoError(t, err)
	require.GreaterOrEqual(t, minor, 35)
	testserver.ReportVersion(t, func() (string, error) { return "SQLite " + version, nil })
}
