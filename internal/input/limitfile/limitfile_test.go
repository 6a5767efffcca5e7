package limitfile_test

import (
	"fmt"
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

// pipeWith returns the path of a pipe that contains text.
func pipeWith(t *testing.T, text string) string {
	t.Helper()
	r, w, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { r.Close() })
	defer w.Close()
	_, err = w.WriteString(text)
	require.NoError(t, err)
	return fmt.Sprint("/dev/fd/", r.Fd())
}

func TestGuard(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, limitfile.Check(file, 4), "the library reports a missing file")
	require.NoError(t, os.WriteFile(file, []byte("four"), 0o600))
	for _, path := range []string{file, pipeWith(t, "four")} {
		require.NoError(t, limitfile.Check(path, 4))
		guarded, done, err := limitfile.Guard(path, 4)
		require.NoError(t, err)
		data, err := os.ReadFile(guarded)
		done()
		require.NoError(t, err)
		require.Equal(t, "four", string(data))
	}
	for _, path := range []string{file, pipeWith(t, "four"), "/dev/zero"} {
		_, _, err := limitfile.Guard(path, 3)
		require.ErrorIs(t, err, limitfile.ErrTooLarge, path)
	}
}
