package sqlite_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

func TestDialNamesDirectory(t *testing.T) {
	t.Parallel()
	for _, o := range []sqldb.Options{{}, {Existing: true}, {Existing: true, AllowMissing: true}} {
		_, err := sqlite.DialLeases(t.Context(), "sqlite:"+t.TempDir(), &o)
		require.ErrorContains(t, err, "is a directory: specify a file")
	}
}
