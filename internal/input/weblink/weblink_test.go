package weblink

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProblem(t *testing.T) {
	t.Parallel()
	for _, good := range []string{"https://ci.example.com/jobs/7?log=all#end", "http://10.0.0.1:8080", "HTTPS://ci.example.com/ä"} {
		require.Empty(t, Problem(good), good)
	}
	for _, bad := range []string{
		"", "ci.example.com", "javascript:alert(1)", "JavaScript://x/%0aalert(1)", "data:text/html,x", "ftp://x/y", "https://", "//x/y", "https://ann:secret@ci/",
		"https://github.com@evil.example/", "https://x/\n", "https://x/ y", "https://x/\u202e", "https://x/\xff", "https://x/" + strings.Repeat("y", MaxLen),
	} {
		require.NotEmpty(t, Problem(bad), bad)
	}
}
