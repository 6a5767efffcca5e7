package envproxy

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestHintOmitsSecrets runs itself in a subprocess for each case, because net/http reads the variables only once.
func TestHintOmitsSecrets(t *testing.T) {
	if os.Getenv("PRINT_HINT") != "" {
		fmt.Println(Hint(&url.URL{Scheme: "https", Host: "db.example:2379", Path: "/s3cret"}))
		return
	}
	t.Parallel()
	for proxy, through := range map[string]string{
		"proxy.example:3128":                   "the proxy at proxy.example:3128",
		"http://ann:s3cret@proxy.example:3128": "the proxy at proxy.example:3128",
		"http://s3cret:1/x@proxy.example:3128": "a proxy",
		"http://a@s3cret/x@proxy.example:3128": "a proxy",
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestHintOmitsSecrets$")
		cmd.Env = []string{"PRINT_HINT=1", "HTTPS_PROXY=" + proxy, "no_proxy=other.example"}
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Contains(t, string(out), "HTTPS_PROXY sends the connection through "+through+": to connect directly, add db.example to no_proxy\n")
	}
}
