package proxytest

import (
	"net/http"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// TestIstioAsDocumented connects from the addresses of Istio's sidecar and of kubectl port-forward.
func TestIstioAsDocumented(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		tier.Unavailable(t, "only Linux assigns all of 127.0.0.0/8 to the loopback interface")
	}
	line := edit(t, documented(t, reference, `(?s)### Service meshes.*?\n +(lockctl console [^\n]*)`), " --listen :8700", "")
	d := newDeployment(t, "")
	d.writeAccessFile()
	d.startConsole(line)
	require.NotContains(t, d.consoleLog(), "warning")
	for from, want := range map[string]int{"127.0.0.6": http.StatusOK, "127.0.0.1": http.StatusUnauthorized} {
		code, _ := d.newClient(from).send("http://"+d.consoleAddr+"/api/problems", "", asOperator...)
		require.Equal(t, want, code, from)
	}

	wide := newDeployment(t, "")
	wide.writeAccessFile()
	wide.startConsole(edit(t, line, "127.0.0.6", "127.0.0.0/8"))
	wide.awaitLog("warning: --trust-proxy 127.0.0.0/8 covers more of the loopback interface")
}
