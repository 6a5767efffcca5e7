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

// published is the module version under which the test serves the working tree.
var published = module.Version{Path: "github.com/lockctl/lockctl", Version: "v0.0.1"}

// publish creates a file-based module proxy that serves the working tree, and returns its URL.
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

// sources returns the module's files, except for the binaries from "make build".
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

// newModule creates an empty module that downloads this module from a proxy, as a user's module would. All other
// dependencies come from the local module cache, which has been verified against go.sum.
func newModule(t *testing.T) shell {
	t.Helper()
	here := shell{dir: checkout}
	here.build(t, "go list -m all >/dev/null") // downloads any modules that no build has needed yet
	flags := strings.TrimSpace(here.run(t, "go env GOFLAGS"))
	cache := strings.TrimSpace(here.run(t, "go env GOMODCACHE"))
	s := shell{dir: t.TempDir(), env: []string{
		"GOPROXY=" + publish(t) + ",file://" + filepath.Join(cache, "cache", "download"),
		"GOSUMDB=off",
		"GOMODCACHE=" + t.TempDir(),
		// -trimpath lets later runs reuse the build cache. -modcacherw lets the test remove the module cache.
		"GOFLAGS=" + flags + " -trimpath -modcacherw",
	}}
	s.run(t, "go mod init example")
	return s
}
