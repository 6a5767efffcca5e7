package reload_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/reload"
)

func TestFilesAsEditorsSaveThem(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]struct{ line, trimmed string }{
		"a b":                               {"a b", "a b"},
		"\uFEFFa\r\n":                       {"a", "a"},
		"\n \r\na\n \t\n\n":                 {"a", "a"},
		" a \n":                             {" a ", "a"},
		"a\nb\n":                            {"a\nb", "a\nb"},
		"\xff\xfea\x00\xe9\x00\r\x00\n\x00": {"aé", "aé"},
		"\xfe\xff\x00a\x00\n":               {"a", "a"},
		"\xff\xfea":                         {"\xff\xfea", "\xff\xfea"},
		"\uFEFF\r\n":                        {"", ""},
	} {
		require.Equal(t, want.line, reload.Line([]byte(content)), "%q", content)
		require.Equal(t, want.trimmed, reload.Trim([]byte(content)), "%q", content)
	}
}

func TestBlankFileKeepsPreviousPassword(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("one"), 0o600))
	p, err := reload.NewPassword(file, "")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, []byte("\uFEFF\r\n"), 0o600))
	require.True(t, p.IsStale())
	require.Equal(t, "one", p.Current())
}
