package backend

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPasswordFileWarnings(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]int{"s3 cret": 0, "\uFEFFs3cret\r\n \r\n": 0, "s3cret \n": 1, "\ts3cret": 1} {
		file := filepath.Join(t.TempDir(), "password")
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		for _, start := range []string{"etcd://ann@a:1,b:2/?password-file=", "redis://a/?master=m&sentinel-password-file="} {
			warnings := passwordFileWarnings(start + url.QueryEscape(file))
			require.Len(t, warnings, want, "%q", content)
			for _, warning := range warnings {
				require.NotContains(t, warning, "s3cret")
			}
		}
	}
}
