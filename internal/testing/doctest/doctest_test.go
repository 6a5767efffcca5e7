// Package doctest runs the commands and programs in the README and the docs as written, and checks their links.
package doctest_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/worktree"
)

const checkout = "../../.."

// The default addresses of "lockctl dev". The tests use free ports instead, because the developer may be running it.
const (
	defaultServer  = "127.0.0.1:23790"
	defaultConsole = "127.0.0.1:8700"
)

func TestMain(m *testing.M) {
	testwait.RestoreSIGHUP()
	goleak.VerifyTestMain(m)
}

// TestDocs installs the binaries and starts the server by following the README, and then runs every page against that
// server.
func TestDocs(t *testing.T) {
	tier.Long(t)
	worktree.Track(t)
	readme := readPage(t, filepath.Join(checkout, "README.md"))
	lines := readme.commands()
	bin := t.TempDir()
	install(t, cutLine(t, &lines, "go install"), bin)
	user := newUser(t, bin)
	server := startServer(t, user, strings.Replace(cutLine(t, &lines, "go run ./cmd/lockctl-dev"), "go run ./cmd/", "", 1))

	t.Run("README.md", func(t *testing.T) {
		testReadme(t, user.forPage(t, server, ""), readme, lines, server)
	})
	for name, p := range readPipelines(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testPipeline(t, user.forPage(t, server, name), p)
		})
	}
	for _, file := range docPages(t) {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			reader, p := user.forPage(t, server, strings.ReplaceAll(file, "/", "-")), readPage(t, filepath.Join(checkout, file))
			if file == tutorial {
				testTutorial(t, reader, p, readme)
				return
			}
			testPage(t, reader, p)
		})
	}
}

// docPages returns the paths of the pages under docs, relative to the checkout.
func docPages(t *testing.T) (files []string) {
	t.Helper()
	require.NoError(t, fs.WalkDir(os.DirFS(checkout), "docs", func(file string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(file, ".md") {
			files = append(files, file)
		}
		return err
	}))
	return files
}

// install runs the README's install command with bin as the destination.
func install(t *testing.T, line, bin string) {
	t.Helper()
	flags := strings.TrimSpace(shell{dir: checkout}.run(t, "go env GOFLAGS"))
	shell{dir: checkout, env: []string{
		"GOBIN=" + bin,
		"GOFLAGS=" + flags + " '-ldflags=-s -w'", // debug information doubles the link time
	}}.build(t, line)
}

// newUser returns a shell that has the installed binaries in its PATH.
func newUser(t *testing.T, bin string) shell {
	t.Helper()
	for _, program := range []string{"curl", "nginx", "nightly", "pg_isready"} { // stubs, so that no request leaves this machine
		writeScript(t, filepath.Join(bin, program), "echo "+program+" runs")
	}
	return shell{dir: t.TempDir(), bin: bin, env: []string{
		"PATH=" + bin + string(filepath.ListSeparator) + os.Getenv("PATH"), "HOSTNAME=laptop", "USER=ann", "user=ann",
		"LOCKCTL_CONFIG=" + os.DevNull, "LOCKCTL_CONTEXT=", "LOCKCTL_PARENT=", // not the developer's contexts
	}}
}

func writeScript(t *testing.T, file, text string) {
	t.Helper()
	syscall.ForkLock.RLock() // if a child inherited a descriptor that is open for writing, exec would fail with ETXTBSY
	defer syscall.ForkLock.RUnlock()
	require.NoError(t, os.WriteFile(file, []byte("#!/bin/sh\n"+text+"\n"), 0o700))
}

// forPage returns a copy of the shell with its own working directory and its own root on the server.
func (s shell) forPage(t *testing.T, server, root string) shell {
	t.Helper()
	s.dir = t.TempDir()
	s.env = append(slices.Clip(s.env), "LOCKCTL_BACKEND=etcd://"+server+"/"+root)
	return s
}

// startServer runs the README's "lockctl dev" command with free ports and a temporary data directory.
func startServer(t *testing.T, user shell, line string) (address string) {
	t.Helper()
	address, err := freeport.Addr()
	require.NoError(t, err)
	console, err := freeport.Addr()
	require.NoError(t, err)
	dev := user.start(t, line+" --listen "+address+" --console-listen "+console+" --data-dir "+t.TempDir())
	t.Cleanup(func() { dev.stop(t) })
	testwait.Eventually(t, "lockctl dev to start", func() bool { return strings.Contains(dev.output.String(), "lockctl dev is running") })

	help := user.run(t, "lockctl dev --help")
	require.Contains(t, help, defaultServer)
	require.Contains(t, help, defaultConsole)
	return address
}
