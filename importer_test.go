package lockctl_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/worktree"
)

// TestImportersCompileLittle limits what a client adds to the build time of each package that uses it. The compiler
// generates the methods of every generic type that the client reaches through fields and method signatures, exported or
// not. See registerRef in package recipes for the remedy.
func TestImportersCompileLittle(t *testing.T) {
	t.Parallel()
	worktree.Track(t)
	const limit = 200 // an importer of etcd's own client compiles about 130 functions
	for _, typ := range []string{"recipes.Client", "recipes.LeaseClient", "recipes.UnfencedClient", "election.Election", "operate.Client"} {
		pkg, _, _ := strings.Cut(typ, ".")
		functions := compiledFunctions(t, fmt.Sprintf("package importer\nimport %q\nfunc Use(c *%s) any { return c }\n", module+"/"+pkg, typ))
		require.Contains(t, functions, module+"/importer.Use")
		t.Logf("%s: %d functions", typ, len(functions))
		if len(functions) > limit {
			t.Errorf("an importer of %s compiles %d functions, more than %d:\n%s", typ, len(functions), limit, strings.Join(functions, "\n"))
		}
	}
}

// compiledFunctions compiles source as a package of this module, and returns the beginnings of its functions' names.
func compiledFunctions(t *testing.T, source string) (functions []string) {
	t.Helper()
	dir := t.TempDir()
	file, overlayFile := filepath.Join(dir, "importer.go"), filepath.Join(dir, "overlay.json")
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{"importer/importer.go": file}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, []byte(source), 0o600))
	require.NoError(t, os.WriteFile(overlayFile, overlay, 0o600))

	object := goOutput(t, "list", "-overlay", overlayFile, "-export", "-f", "{{.Export}}", "./importer")
	for line := range strings.Lines(goOutput(t, "tool", "nm", object)) {
		if _, name, ok := strings.Cut(strings.TrimSpace(line), " T "); ok {
			functions = append(functions, fmt.Sprintf("%.160s", name))
		}
	}
	return functions
}

func goOutput(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	require.NoError(t, err)
	return strings.TrimSpace(string(out))
}
