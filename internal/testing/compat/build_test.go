package compat_test

import (
	"bytes"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/worktree"
)

// binDir contains the programs that the tests have built so far.
var binDir string

func TestMain(m *testing.M) {
	var err error
	if binDir, err = os.MkdirTemp("", "compat"); err != nil {
		log.Fatal(err)
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		_ = os.RemoveAll(binDir)
		os.Exit(code)
	}))
}

// source returns the directory with the source of a released commit or of workingTree. The API gate shares it, so tests
// must not write to it.
func source(t *testing.T, version string) string {
	t.Helper()
	tier.Long(t)
	worktree.Track(t) // a released commit is also built with the working tree's peer
	if version == workingTree {
		return checkout
	}
	if exec.Command("git", "cat-file", "-e", version+"^{commit}").Run() != nil {
		tier.Missing(t, fmt.Errorf("the released commit %s is unavailable: use a full clone, or run git fetch --unshallow", version))
	}
	return strings.TrimSpace(command(t, checkout, "sh", "tools/checkout.sh", version))
}

// programs holds the paths of two peer binaries, built from a released commit and from the working tree.
type programs struct{ old, current string }

// buildPeer compiles the current peer source against the packages of a version. See build.
func buildPeer(t *testing.T, version string) string {
	t.Helper()
	tree := source(t, version)
	files, err := filepath.Glob("peer/*.go")
	require.NoError(t, err)
	replace := map[string]string{}
	for _, file := range files {
		replace[filepath.Join(tree, "internal/testing/compat", file)] = withImportsOf(t, tree, file)
	}
	return build(t, version, tree, "./internal/testing/compat/peer", "-overlay", overlay(t, replace), "-tags", peerTags[version])
}

// withImportsOf returns a source file of the peer whose imports exist in tree. Up to v0.0.3, package recordurl was
// directly under internal.
func withImportsOf(t *testing.T, tree, file string) string {
	t.Helper()
	const old, current = "internal/recordurl", "internal/history/recordurl"
	if _, err := os.Stat(filepath.Join(tree, old)); err != nil {
		return file
	}
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	adapted := filepath.Join(t.TempDir(), filepath.Base(file))
	require.NoError(t, os.WriteFile(adapted, bytes.ReplaceAll(text, []byte(current), []byte(old)), 0o600))
	return adapted
}

// buildCLI compiles the lockctl command of a version. See build.
func buildCLI(t *testing.T, version string) string {
	t.Helper()
	return build(t, version, source(t, version), "./cmd/lockctl")
}

// build compiles a program unless an earlier test has, and returns its path. Call it before t.Parallel: it is not safe
// for concurrent use, and the compiler would starve the servers of other tests.
func build(t *testing.T, version, tree, pkg string, flags ...string) string {
	t.Helper()
	program := filepath.Join(binDir, path.Base(pkg)+"-"+version)
	if _, err := os.Stat(program); err != nil {
		command(t, tree, "go", slices.Concat([]string{"build", "-buildvcs=false", "-ldflags=-s -w", "-o", program}, flags, []string{pkg})...)
	}
	return program
}
