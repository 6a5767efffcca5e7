package cli

import (
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
)

func startHolder(t *testing.T, backend string) {
	t.Helper()
	startLogged(t, backend, "hold", "--ttl", "10m", "x", "--", "sh", "-c", "echo started; exec sleep 600").awaitOutput(t, "started")
}

// requireCause checks that a command fails, and that its last line names the cause rather than a timeout.
func requireCause(t *testing.T, p loggedProcess, cause string) {
	t.Helper()
	p.requireExit(t, cmdutil.ExitUnavailable)
	require.Regexp(t, cause+`.*\n$`, p.output())
	require.NotContains(t, p.output(), "deadline exceeded")
}

func TestBreakOnReadOnlyServer(t *testing.T) {
	t.Parallel()
	breakArgs := []string{"break", "x", "--yes", "--reason", "stuck"}
	t.Run("until the timeout", func(t *testing.T) {
		t.Parallel()
		server := pgserver.Start(t)
		backend := server.Database(t) + "&leases=true"
		const readOnly = "&default_transaction_read_only=on"
		requireCause(t, startLogged(t, backend+readOnly, "hold", "x", "--", "true"), "writable primary") // no table yet
		startHolder(t, backend)
		requireCause(t, startLogged(t, backend+readOnly, breakArgs...), "writable primary")
	})
	t.Run("until a failover", func(t *testing.T) {
		t.Parallel()
		server := redisserver.Start(t)
		backend, client := "redis://"+server.Addr()+"?leases=true", server.Client(t)
		startHolder(t, backend)
		host, port, err := net.SplitHostPort(server.Addr()) // a replica of itself never syncs, so it keeps its keys
		require.NoError(t, err)
		require.NoError(t, client.Do(t.Context(), "REPLICAOF", host, port).Err())
		p := startLogged(t, backend, append(breakArgs, "--now")...)
		p.awaitOutput(t, "retrying: the server is a read-only replica")
		require.NoError(t, client.Do(t.Context(), "REPLICAOF", "NO", "ONE").Err())
		p.requireExit(t, cmdutil.ExitOK)
	})
}

func TestOperatorCommandsOnFullEtcd(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	backend, client := "etcd://"+server.Addr(), server.Client(t)
	startHolder(t, backend)
	for _, command := range []string{"semaphore s 2", "set r 1", "queue put q item"} {
		startLogged(t, backend, strings.Fields(command)...).requireExit(t, cmdutil.ExitOK)
	}
	status, err := client.Status(t.Context(), server.Addr())
	require.NoError(t, err)
	_, err = pb.NewMaintenanceClient(client.ActiveConnection()).Alarm(t.Context(),
		&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: status.Header.MemberId, Alarm: pb.AlarmType_NOSPACE})
	require.NoError(t, err)
	var commands []loggedProcess
	for _, command := range []string{"ask x --reason stuck", "semaphore s 3", "set r 2", "queue pause q --reason stuck"} {
		commands = append(commands, startLogged(t, backend, strings.Fields(command)...))
	}
	for _, p := range commands {
		requireCause(t, p, "etcdctl alarm disarm")
	}
	requireCause(t, startLogged(t, backend, "break", "x", "--yes", "--reason", "stuck"), "cannot notify the owner.*add --now")
	startLogged(t, backend, "break", "x", "--yes", "--reason", "stuck", "--now").requireExit(t, cmdutil.ExitOK)
}
