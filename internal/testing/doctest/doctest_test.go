// Package doctest tests that the README and the manual are true: their commands and programs run
// as they stand.
package doctest_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/internal/freeport"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

const checkout = "../../.."

// What "lockctl dev" serves at. The test has addresses of its own instead, as the developer
// may have one running.
const (
	defaultServer  = "127.0.0.1:23790"
	defaultConsole = "127.0.0.1:8700"
)

func TestMain(m *testing.M) {
	testwait.HearHangups()
	goleak.VerifyTestMain(m)
}

// TestDocs begins as a newcomer does: it installs the commands and starts the server as the README says.
// All pages share them.
func TestDocs(t *testing.T) {
	readme := readPage(t, filepath.Join(checkout, "README.md"))
	lines := readme.commands()
	bin := t.TempDir()
	install(t, take(t, &lines, "go install"), bin)
	user := newUser(t, bin)
	server := startServer(t, user, strings.Replace(take(t, &lines, "go run ./cmd/lockctl-dev"), "go run ./cmd/", "", 1))

	t.Run("README.md", func(t *testing.T) {
		testReadme(t, user.at(t, server, ""), readme, lines, server)
	})
	for _, file := range manual(t) {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			reader, p := user.at(t, server, strings.ReplaceAll(file, "/", "-")), readPage(t, filepath.Join(checkout, file))
			if file == tutorial {
				testTutorial(t, reader, p, readme)
				return
			}
			testPage(t, reader, p)
		})
	}
}

// manual are the pages of docs, by their paths in the checkout.
func manual(t *testing.T) (files []string) {
	t.Helper()
	require.NoError(t, fs.WalkDir(os.DirFS(checkout), "docs", func(file string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(file, ".md") {
			files = append(files, file)
		}
		return err
	}))
	return files
}

// install runs the line that installs the commands, into a directory.
func install(t *testing.T, line, bin string) {
	t.Helper()
	flags := strings.TrimSpace(shell{dir: checkout}.run(t, "go env GOFLAGS"))
	shell{dir: checkout, env: []string{
		"GOBIN=" + bin,
		"GOFLAGS=" + flags + " '-ldflags=-s -w'", // half of the time to link is for debuggers
	}}.build(t, line)
}

// newUser is a shell in which the commands are found.
func newUser(t *testing.T, bin string) shell {
	t.Helper()
	for _, program := range []string{"curl", "nginx", "nightly"} { // nothing is to leave this machine
		writeScript(t, filepath.Join(bin, program), "echo "+program+" runs")
	}
	return shell{dir: t.TempDir(), bin: bin, env: []string{
		"PATH=" + bin + string(filepath.ListSeparator) + os.Getenv("PATH"), "HOSTNAME=laptop", "USER=ann", "user=ann",
	}}
}

func writeScript(t *testing.T, file, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(file, []byte("#!/bin/sh\n"+text+"\n"), 0o700))
}

// at is the shell of who reads one page: with a directory and a root of its own on the server.
func (s shell) at(t *testing.T, server, root string) shell {
	t.Helper()
	s.dir = t.TempDir()
	s.env = append(slices.Clip(s.env), "LOCKCTL_BACKEND=etcd://"+server+"/"+root)
	return s
}

// startServer runs the line with dev, at addresses and with data of its own.
func startServer(t *testing.T, user shell, line string) (address string) {
	t.Helper()
	address, err := freeport.Addr()
	require.NoError(t, err)
	console, err := freeport.Addr()
	require.NoError(t, err)
	dev := user.start(t, line+" --listen "+address+" --console-listen "+console+" --data-dir "+t.TempDir())
	t.Cleanup(func() { dev.stop(t) })
	testwait.Eventually(t, "dev", func() bool { return strings.Contains(dev.output.String(), "lockctl dev is running") })

	help := user.run(t, "lockctl dev --help")
	require.Contains(t, help, defaultServer)
	require.Contains(t, help, defaultConsole)
	return address
}
