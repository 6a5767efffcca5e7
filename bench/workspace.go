package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// A workspace is a run's temporary directory. It caches programs that are built on first use.
type workspace struct {
	dir string

	mu    sync.Mutex
	built map[string]buildResult
}

type buildResult struct {
	path string
	err  error
}

func newWorkspace(parent string) (*workspace, error) {
	dir, err := os.MkdirTemp(parent, "lockctl-bench-")
	if err != nil {
		return nil, err
	}
	return &workspace{dir: dir, built: map[string]buildResult{}}, nil
}

func (w *workspace) close() error { return os.RemoveAll(w.dir) }

// mkdir creates a unique subdirectory whose name starts with name.
func (w *workspace) mkdir(name string) (string, error) { return os.MkdirTemp(w.dir, name+"-") }

// newScope returns a scope for servers that keep their data in the workspace.
func (w *workspace) newScope() *testserver.Scope { return &testserver.Scope{Dir: w.dir} }

// buildOnce calls build with a new directory the first time that name is requested, and caches the result. build
// returns the path of its output.
func (w *workspace) buildOnce(name string, build func(dir string) (string, error)) (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if m, ok := w.built[name]; ok {
		return m.path, m.err
	}
	var m buildResult
	var dir string
	dir, m.err = w.mkdir(name)
	if m.err == nil {
		m.path, m.err = build(dir)
	}
	w.built[name] = m
	return m.path, m.err
}

// lockctl builds the CLI with the release flags, and returns its path.
func (w *workspace) lockctl(ctx context.Context) (string, error) {
	return w.buildOnce("lockctl", func(dir string) (string, error) {
		path := filepath.Join(dir, "lockctl")
		build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-tags", "grpcnotrace", "-ldflags", "-s -w", "-o", path,
			"github.com/lockctl/lockctl/cmd/lockctl")
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		return path, runQuietly(build)
	})
}

// runQuietly runs cmd and discards its output, unless it fails. The error then includes the output.
func runQuietly(cmd *exec.Cmd) error {
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", cmd.Args[0], err, out)
	}
	return nil
}
