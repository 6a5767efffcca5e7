package compat_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/worktree"
)

// source returns the directory with the release's source. Other runs share it, so tests must not write to it.
func (r release) source(t *testing.T) string {
	t.Helper()
	tier.Long(t)
	worktree.Track(t)
	if exec.Command("git", "cat-file", "-e", r.commit+"^{commit}").Run() != nil {
		tier.Missing(t, fmt.Errorf("the released commit %s is unavailable: use a full clone, or run git fetch --unshallow", r.commit))
	}
	return strings.TrimSpace(output(t, inDir(checkout, "sh", "tools/checkout.sh", r.commit)))
}

// buildWriter compiles the program in testdata/writer against the release. See build.
func (r release) buildWriter(t *testing.T) string {
	t.Helper()
	const dir = "testdata/writer"
	files := []string{"main.go"}
	for _, file := range must(os.ReadDir(dir)) {
		version, _, _ := strings.Cut(strings.TrimSuffix(file.Name(), ".go"), "_")
		if strings.HasPrefix(version, "v") && r.since(version) {
			files = append(files, file.Name())
		}
	}
	return build(t, "writer-"+r.version, dir, workspace(t, r.source(t), dir), files...)
}

// buildCLIs compiles the lockctl command of the latest release and of the working tree. See build.
func buildCLIs(t *testing.T) (released, current string) {
	t.Helper()
	return build(t, "lockctl-"+latest.version, latest.source(t), "off", "./cmd/lockctl"), build(t, "lockctl", checkout, "off", "./cmd/lockctl")
}

// build compiles a program unless an earlier test has, and returns its path. Call it before t.Parallel: it is not safe
// for concurrent use, and the compiler would starve the servers of other tests.
func build(t *testing.T, name, dir, gowork string, sources ...string) string {
	t.Helper()
	program := filepath.Join(binDir, name)
	if _, err := os.Stat(program); err != nil {
		output(t, goCommand(dir, gowork, append([]string{"build", "-buildvcs=false", "-ldflags=-s -w", "-o", program}, sources...)...))
	}
	return program
}

// workspace returns a go.work file in which the modules in the given directories can import each other.
func workspace(t *testing.T, modules ...string) string {
	t.Helper()
	dir, args := t.TempDir(), []string{"work", "init"}
	for _, module := range modules {
		args = append(args, must(filepath.Abs(module)))
	}
	output(t, goCommand(dir, "", args...))
	return filepath.Join(dir, "go.work")
}

func goCommand(dir, gowork string, args ...string) *exec.Cmd {
	cmd := inDir(dir, "go", args...)
	cmd.Env = append(cmd.Environ(), "GOWORK="+gowork)
	return cmd
}

func inDir(dir, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	return cmd
}

// output runs a command, requires it to succeed, and returns its standard output.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s\n%s%s", cmd, out, &stderr)
	return string(out)
}
