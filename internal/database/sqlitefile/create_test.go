//go:build unix

package sqlitefile

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNewFilesArePrivate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ dir, existing, want fs.FileMode }{
		{0o755, 0, 0o600}, {0o775, 0, 0o600}, {fs.ModeSetgid | 0o775, 0, 0o660}, {fs.ModeSetgid | 0o755, 0, 0o640}, {0o755, 0o664, 0o664},
	} {
		file := filepath.Join(t.TempDir(), "test.db")
		require.NoError(t, os.Chmod(filepath.Dir(file), c.dir))
		if c.existing != 0 {
			require.NoError(t, os.WriteFile(file, nil, 0o600))
			require.NoError(t, os.Chmod(file, c.existing))
		}
		db, err := DB(file, "mode=rwc&_pragma=journal_mode(WAL)")
		require.NoError(t, err)
		_, err = db.ExecContext(t.Context(), "CREATE TABLE t (a)")
		require.NoError(t, err)
		for _, suffix := range []string{"", "-wal", "-shm"} {
			info, err := os.Stat(file + suffix)
			require.NoError(t, err)
			require.Equal(t, c.want, info.Mode(), "%v %s", c, suffix)
		}
		require.NoError(t, db.Close())
	}
}
