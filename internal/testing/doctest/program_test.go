package doctest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// testPrograms builds and runs each of the README's programs in a new module, after running the "go get" command.
func testPrograms(t *testing.T, texts []string, get, server string) {
	for _, text := range texts {
		module := newModule(t)
		module.build(t, get)
		require.Contains(t, text, defaultServer)
		text = strings.Replace(text, defaultServer, server, 1)
		require.NoError(t, os.WriteFile(filepath.Join(module.dir, "main.go"), []byte(text), 0o600))
		module.build(t, "go build '-ldflags=-s -w'")
		require.Regexp(t, `^locked, with fencing token \d+\n$`, module.run(t, "./example"))
	}
}
