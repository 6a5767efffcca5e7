package console

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// checkAccessibility fails the test if axe-core finds a violation on the current page.
func (b *tab) checkAccessibility() {
	b.t.Helper()
	cache, err := os.UserCacheDir()
	require.NoError(b.t, err)
	source, err := os.ReadFile(filepath.Join(cache, "lockctl", "npm", "node_modules", "axe-core", "axe.min.js"))
	if os.IsNotExist(err) { // a subtest, so that the caller's other checks still run
		b.t.Run("accessibility", func(t *testing.T) { tier.Missing(t, errors.New("axe-core is not installed")) })
		return
	}
	require.NoError(b.t, err)
	if b.eval("typeof axe") == "undefined" {
		b.eval(string(source) + ";''")
	}
	// Preloading would fetch the stylesheet, which the content security policy forbids.
	b.eval(`window.violations = undefined; axe.run(document, {preload: false, resultTypes: ['violations']}).then(
		(result) => result.violations.flatMap((v) => v.nodes.map((n) => v.id + ': ' + n.html + ' ' + n.failureSummary)).join('\n'),
		String).then((text) => { window.violations = text; }); ''`)
	b.waitFor("window.violations !== undefined")
	require.Empty(b.t, b.eval("window.violations"), b.eval("location.href"))
}
