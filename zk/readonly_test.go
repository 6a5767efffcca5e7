package zk_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk"
)

func TestDialNamesReadOnlyMode(t *testing.T) {
	soak.Only(t)
	t.Setenv("JAVA_TOOL_OPTIONS", "-Dreadonlymode.enabled=true")
	server := zkserver.Start(t, 3)
	server.Kill(t, 1)
	server.Kill(t, 2)
	testwait.Eventually(t, "read-only mode", func() bool { return strings.Contains(server.FourLetterWord(t, 0, "srvr"), "read-only") })
	_, err := zk.Dial(t.Context(), "zk://"+strings.Join(server.Addrs(), ","), nil)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, server.Addrs()[0]+" is in read-only mode")
}
