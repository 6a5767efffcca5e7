package cli

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

func TestTruncatedHistorySaysSo(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	url, ctx := joinURL("etcd", server.Addr()), testwait.Context(t)
	holdAndList := func(name string) (stdout, stderr string) {
		code, stderr := runSubprocess(t, url, "hold", name, "--ttl", "10m", "--", "true")
		require.Zero(t, code, stderr)
		code, stdout, stderr, err := runInProcess(ctx, []string{"LOCKCTL_BACKEND=" + url}, []string{"history", "-o", "csv"})
		require.NoError(t, err)
		require.Zero(t, code, stderr)
		require.Contains(t, stdout, name)
		return stdout, stderr
	}
	_, stderr := holdAndList("early")
	require.Empty(t, stderr)

	client := server.Client(t)
	put, err := client.Put(ctx, "x", "")
	require.NoError(t, err)
	_, err = client.Compact(ctx, put.Header.Revision)
	require.NoError(t, err)
	stdout, stderr := holdAndList("recent")
	require.NotContains(t, stdout, "early")
	require.Contains(t, stderr, "older holds can be missing")
}
