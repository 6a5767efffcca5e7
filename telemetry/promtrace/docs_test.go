package promtrace

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

// TestDocsListAllMetrics checks the metrics and labels on the reference page and in the package comment.
func TestDocsListAllMetrics(t *testing.T) {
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
