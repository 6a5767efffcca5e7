package reload_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/reload"
)

func TestPasswordFollowsFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "password")
	_, err := reload.NewPassword(file, "")
	require.ErrorIs(t, err, os.ErrNotExist)
	write := func(text string) { require.NoError(t, os.WriteFile(file, []byte(text), 0o600)) }
	write("\uFEFFone\r\n")
	p, err := reload.NewPassword(file, "fixed")
	require.NoError(t, err)
	require.Equal(t, "one", p.Current())
	write("") // a rewrite truncates the file first
	require.Equal(t, "one", p.Current())
	write("two")
	require.Equal(t, "two", p.Current())
	require.NoError(t, os.Remove(file))
	require.Equal(t, "two", p.Current())

	p, err = reload.NewPassword("", "fixed")
	require.NoError(t, err)
	require.Equal(t, "fixed", p.Current())
}

// TestPasswordFromPipeIsReadOnce covers a shell's process substitution, <(command).
func TestSharePipes(t *testing.T) {
	t.Parallel()
	reload.SharePipes()
	pipe := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	require.Same(t, reload.NewFile(pipe), reload.NewFile(pipe))
	require.NotSame(t, reload.NewFile("reload.go"), reload.NewFile("reload.go"))
}

func TestPasswordFromPipeIsReadOnce(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	written := make(chan error)
	go func() { written <- os.WriteFile(pipe, []byte("once\n"), 0o600) }()
	p, err := reload.NewPassword(pipe, "")
	require.NoError(t, err)
	require.NoError(t, <-written)
	for range 2 {
		require.Equal(t, "once", p.Current())
	}
}
