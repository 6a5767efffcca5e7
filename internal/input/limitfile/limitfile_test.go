package limitfile_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/input/limitfile"
)

func TestRead(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "file")
	_, err := limitfile.Read(path, 4)
	require.ErrorIs(t, err, fs.ErrNotExist)

	require.NoError(t, os.WriteFile(path, []byte("four"), 0o600))
	data, err := limitfile.Read(path, 4)
	require.NoError(t, err)
	require.Equal(t, "four", string(data))

	_, err = limitfile.Read(path, 3)
	require.ErrorIs(t, err, limitfile.ErrTooLarge)
	_, err = limitfile.Read("/dev/zero", limitfile.Secret)
	require.EqualError(t, err, "read /dev/zero: the file is too large (the limit is 1 MiB)")
}
