package worktree_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

func TestChangesInvalidateCachedResult(t *testing.T) {
	tier.Long(t)
	root := t.TempDir()
	write := func(name, text string) {
		file := filepath.Join(root, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	}
	cached := func() bool {
		cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "./worktree")
		cmd.Dir = root
		cmd.Env = append(cmd.Environ(), "GOFLAGS=-buildvcs=false", "GOWORK=off") // overrides a -count or -modfile
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, string(out))
		return strings.Contains(string(out), "(cached)")
	}
	source, err := os.ReadFile("worktree.go")
	require.NoError(t, err)
	write("go.mod", "module example\ngo 1.26\n")
	write("worktree/worktree.go", string(source))
	write("worktree/worktree_test.go", `package worktree; import "testing"; func Test(t *testing.T) { Track(t) }`)
	write("cmd/tool/main.go", "package main")

	require.False(t, cached())
	require.True(t, cached(), "without a change")
	write("cmd/tool/main.go", "package main // edited")
	require.False(t, cached(), "after an edit")
	write("cmd/tool/added.go", "package main")
	require.False(t, cached(), "after an addition")
}
