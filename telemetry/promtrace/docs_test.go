package promtrace

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

// TestDocs holds the manual and the package's comment to the metrics and labels that there are.
func TestDocs(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../docs/reference/telemetry.md")
	require.NoError(t, err)
	comment, err := os.ReadFile("promtrace.go")
	require.NoError(t, err)
	descs := make(chan *prometheus.Desc, 100)
	newMetrics().Describe(descs)
	close(descs)
	for desc := range descs {
		parts := regexp.MustCompile(`fqName: "lockctl_(\w+)".*variableLabels: \{([^}]*)\}`).FindStringSubmatch(desc.String())
		require.NotNil(t, parts, desc)
		name, labels := parts[1], strings.ReplaceAll(parts[2], ",", ", ")
		require.Regexp(t, `(?m)^\| `+"`"+name+"`"+` \| .* \| `+labels+` \|$`, string(manual))
		require.Regexp(t, `(?m)^//\tlockctl_`+name+` +(histogram|gauge|counter) +`+labels+`(:.*)?$`, string(comment))
	}
}
