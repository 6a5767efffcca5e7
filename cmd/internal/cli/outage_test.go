package cli

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// These tests check the advice in "Outages and failover" in docs/reference/stores.md.

// failoverLock is in a hash slot of the first master of a Redis Cluster.
const failoverLock = "b"

// A failoverSetup starts servers. It returns their URL, and a function that causes the fault.
type failoverSetup func(t *testing.T) (url string, fault func())

func TestHoldThroughFailover(t *testing.T) {
	soak.Only(t)
	tier.RealTime(t)
	const defaultTTL = 15 * time.Second
	tunedSentinel, tunedCluster := map[string]int{"down-after-milliseconds": 3000}, []string{"--cluster-node-timeout", "5000"}
	for name, tc := range map[string]struct {
		setup failoverSetup
		ttl   time.Duration
		code  int
	}{
		"PostgreSQL restart":   {postgresRestart((*pgserver.Server).Restart), defaultTTL, 0},
		"PostgreSQL crash":     {postgresRestart((*pgserver.Server).Crash), defaultTTL, 0},
		"PostgreSQL silent":    {postgresSilence(defaultTTL / 2), defaultTTL, 0},
		"PostgreSQL next host": {postgresSilentFirstHost, defaultTTL, 0},
		"MariaDB restart":      {mariaRestart, defaultTTL, 0},
		"Sentinel stock":       {sentinelFailover(nil, syscall.SIGKILL), defaultTTL, cmdutil.ExitLost},
		"Sentinel long killed": {sentinelFailover(nil, syscall.SIGKILL), 70 * time.Second, 0},
		"Sentinel long paused": {sentinelFailover(nil, syscall.SIGSTOP), 70 * time.Second, 0},
		"Sentinel fast killed": {sentinelFailover(tunedSentinel, syscall.SIGKILL), defaultTTL, 0},
		"Sentinel fast paused": {sentinelFailover(tunedSentinel, syscall.SIGSTOP), defaultTTL, 0},
		"Cluster stock":        {clusterFailover(nil, syscall.SIGKILL), defaultTTL, cmdutil.ExitLost},
		"Cluster long killed":  {clusterFailover(nil, syscall.SIGKILL), time.Minute, 0},
		"Cluster long paused":  {clusterFailover(nil, syscall.SIGSTOP), time.Minute, 0},
		"Cluster fast killed":  {clusterFailover(tunedCluster, syscall.SIGKILL), 30 * time.Second, 0},
		"Cluster fast paused":  {clusterFailover(tunedCluster, syscall.SIGSTOP), 30 * time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, fault := tc.setup(t)
			args := []string{"hold", failoverLock}
			if tc.ttl != defaultTTL {
				args = append(args, "--ttl", tc.ttl.String())
			}
			holder := startCat(t, url, args)
			testwait.Eventually(t, "the command to start", holder.started)
			waiter := startCat(t, url, args)
			time.Sleep(2 * time.Second) // until the waiter has connected; lease stores don't list waiters
			failed := time.Now()
			fault()
			select {
			case <-holder.done:
			case <-time.After(time.Until(failed.Add(tc.ttl * 3 / 4))): // SIGTERM is due after at most 5/8
				require.False(t, waiter.started(), "two holders")
			}
			holder.finish(t, tc.code)
			waiter.finish(t, 0)
			require.True(t, waiter.started())
		})
	}
}

// A catProcess is a lockctl process whose command runs until finish is called.
type catProcess struct {
	*process
	stdin  *os.File
	marker string // a file that the command creates
	stderr bytes.Buffer
}

func startCat(t *testing.T, url string, args []string) *catProcess {
	read, write, err := os.Pipe()
	require.NoError(t, err)
	defer read.Close()
	p := &catProcess{stdin: write, marker: t.TempDir() + "/started"}
	cmd := lockctlCommand(t, url, append(args, "--", "tee", p.marker)...)
	cmd.Stdin, cmd.Stderr = read, &p.stderr
	p.process, err = startProcess(cmd)
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = write.Close() // finish may have closed it
		p.kill()
		t.Logf("standard error:\n%s", &p.stderr)
	})
	return p
}

func (p *catProcess) started() bool {
	_, err := os.Stat(p.marker)
	return err == nil
}

func (p *catProcess) finish(t *testing.T, code int) {
	t.Helper()
	require.NoError(t, p.stdin.Close())
	testwait.Await(t, p.done, "lockctl to exit")
	require.Equal(t, code, p.cmd.ProcessState.ExitCode())
}

// logDuration returns a function that calls f and logs how long that took.
func logDuration(t *testing.T, f func()) func() {
	return func() {
		start := time.Now()
		f()
		t.Logf("the store recovered after %v", time.Since(start).Round(100*time.Millisecond))
	}
}

func postgresRestart(restart func(*pgserver.Server, testing.TB)) failoverSetup {
	return func(t *testing.T) (string, func()) {
		s := pgserver.StartDurable(t)
		return s.Database(t), logDuration(t, func() { restart(s, t) })
	}
}

func postgresSilence(length time.Duration) failoverSetup {
	return func(t *testing.T) (string, func()) {
		s := pgserver.Start(t)
		link := outageLink(t, s.Addr())
		return strings.Replace(s.Database(t), s.Addr(), link.Addr(), 1), func() {
			link.Abandon()
			time.Sleep(length)
			link.Resume()
		}
	}
}

// postgresSilentFirstHost lists two addresses of one server, and silences the first for good.
func postgresSilentFirstHost(t *testing.T) (string, func()) {
	s := pgserver.Start(t)
	link := outageLink(t, s.Addr())
	return strings.Replace(s.Database(t), s.Addr(), link.Addr()+","+s.Addr(), 1), link.Abandon
}

func outageLink(t *testing.T, addr string) *faultlink.Link {
	link, err := faultlink.New(addr)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	return link
}

func mariaRestart(t *testing.T) (string, func()) {
	s := mariaserver.StartDurable(t)
	return "mysql://root@" + s.Addr() + "/" + s.Database(t), logDuration(t, func() { s.Restart(t) })
}

// signalRedis kills a server, or pauses it until the test ends.
func signalRedis(t *testing.T, s *redisserver.Server, sig syscall.Signal) {
	require.NoError(t, s.Process().Signal(sig))
	t.Cleanup(func() { _ = s.Process().Kill() }) // it may have exited
}

func awaitPromotion(t *testing.T, replica *redisserver.Server) {
	c := replica.Client(t)
	testwait.Eventually(t, "the promotion", func() bool {
		time.Sleep(50 * time.Millisecond)
		return strings.Contains(c.Info(t.Context(), "replication").Val(), "role:master")
	})
}

// sentinelFailover fails the master together with a Sentinel, as if they shared a host.
func sentinelFailover(settings map[string]int, sig syscall.Signal) failoverSetup {
	return func(t *testing.T) (string, func()) {
		f := redisserver.StartFailoverWith(t, settings)
		// The URL names only that Sentinel, so that clients use it. They discover the others.
		return fmt.Sprintf("redis://%s?master=%s", f.Sentinels[0], f.Name), logDuration(t, func() {
			signalRedis(t, f.Master, sig)
			signalRedis(t, f.SentinelServers[0], sig)
			awaitPromotion(t, f.Replica)
		})
	}
}

func clusterFailover(args []string, sig syscall.Signal) failoverSetup {
	return func(t *testing.T) (string, func()) {
		masters, replica := redisserver.StartReplicatedCluster(t, args...)
		return fmt.Sprintf("redis://%s?cluster=true", masters[0].Addr()), logDuration(t, func() {
			signalRedis(t, masters[0], sig)
			awaitPromotion(t, replica)
		})
	}
}
