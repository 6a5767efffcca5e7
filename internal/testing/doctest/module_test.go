package doctest_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"
)

// published is the working tree as a version that somebody could get.
var published = module.Version{Path: "github.com/lockctl/lockctl", Version: "v0.0.1"}

// publish makes a directory that is a module proxy with the working tree in it, and
// returns its URL.
func publish(t *testing.T) string {
	t.Helper()
	proxy := t.TempDir()
	dir := filepath.Join(proxy, published.Path, "@v")
	require.NoError(t, os.MkdirAll(dir, 0o700))
	write := func(name string, data []byte) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	mod, err := os.ReadFile(filepath.Join(checkout, "go.mod"))
	require.NoError(t, err)
	write("list", []byte(published.Version+"\n"))
	write(published.Version+".info", []byte(`{"Version": "`+published.Version+`"}`))
	write(published.Version+".mod", mod)

	archive, err := os.Create(filepath.Join(dir, published.Version+".zip"))
	require.NoError(t, err)
	defer archive.Close()
	require.NoError(t, zip.Create(archive, published, sources(t)))
	return "file://" + proxy
}

// sources are the files of the module, without the commands that "make build" has made.
func sources(t *testing.T) (files []zip.File) {
	t.Helper()
	checked, err := zip.CheckDir(checkout)
	require.NoError(t, err)
	for _, file := range checked.Valid {
		name, err := filepath.Rel(checkout, file)
		require.NoError(t, err)
		if name = filepath.ToSlash(name); !strings.HasPrefix(name, "bin/") {
			files = append(files, source{name, file})
		}
	}
	return files
}

// A source is a file of the module.
type source struct{ name, file string }

func (s source) Path() string                 { return s.name }
func (s source) Lstat() (os.FileInfo, error)  { return os.Lstat(s.file) }
func (s source) Open() (io.ReadCloser, error) { return os.Open(s.file) }

// newModule makes an empty module that gets this one from a proxy, as a stranger's does. All
// else comes from the module cache of this machine, where go.sum has been checked.
func newModule(t *testing.T) shell {
	t.Helper()
	here := shell{dir: checkout}
	here.build(t, "go list -m all >/dev/null") // downloads what a build has not needed so far
	flags := strings.TrimSpace(here.run(t, "go env GOFLAGS"))
	cache := strings.TrimSpace(here.run(t, "go env GOMODCACHE"))
	s := shell{dir: t.TempDir(), env: []string{
		"GOPROXY=" + publish(t) + ",file://" + filepath.Join(cache, "cache", "download"),
		"GOSUMDB=off",
		"GOMODCACHE=" + t.TempDir(),
		// Without paths in what is compiled, it is in the cache the next time. And the test
		// can remove only directories that it may write to.
		"GOFLAGS=" + flags + " -trimpath -modcacherw",
	}}
	s.run(t, "go mod init example")
	return s
}
