package cli

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// TestFreezeInterruptedBeforeReply sends a signal when the server has stored the freeze, but its reply is still in transit.
func TestFreezeInterruptedBeforeReply(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := dialEtcd(t, "etcd://"+server.Addr())
	link, err := faultlink.New(server.Addr())
	require.NoError(t, err)
	defer link.Close()
	link.Delay(150*time.Millisecond, 0)

	var stderr strings.Builder
	cmd := lockctlCommand(t, "etcd://"+link.Addr(), "freeze", "deploy/")
	cmd.Stderr = &stderr
	require.NoError(t, cmd.Start())
	testwait.Eventually(t, "the freeze to be stored", func() bool {
		freezes, err := client.Freezes(t.Context())
		return err == nil && len(freezes) == 1
	})
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.EqualError(t, cmd.Wait(), "exit status 143")
	require.Contains(t, stderr.String(), "stays in place")
}
