package runbook_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

func TestZooKeeper(t *testing.T) {
	tier.Long(t)
	for name, run := range map[string]func(*testing.T){
		"RollingUpgrade":        zkRollingUpgrade,
		"Reconfig":              zkReconfig,
		"Observers":             zkObservers,
		"LoadBalancer":          zkLoadBalancer,
		"Maintenance":           zkMaintenance,
		"QuorumLoss":            zkQuorumLoss,
		"LocalSessions":         zkLocalSessions,
		"OptimizedWatchManager": zkOptimizedWatchManager,
		"Authentication":        zkAuthentication,
		"TLS":                   zkTLS,
		"FullQuota":             zkFullQuota,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t)
		})
	}
}

func zkURL(addrs ...string) string { return "zk://" + strings.Join(addrs, ",") + "/locks" }

// zkReconnects is like reconnects, but permits no warning: a client must not fall back because a server was restarting.
func zkReconnects(r report) bool { return r.kind != warned && reconnects(r) }

// restartEach restarts the followers and then the leader, with additional settings.
func restartEach(w *workload, e *zkserver.Ensemble, permitted permit, settings ...string) {
	leader := e.Leader()
	for _, n := range append(e.Followers(), leader) {
		w.step(fmt.Sprint("restart ", n), permitted, func() {
			n.Stop()
			n.Start(settings...)
		})
	}
}

func zkRollingUpgrade(t *testing.T) {
	e := zkserver.StartOldEnsemble(t)
	before := e.Leader().Stat("version")
	w := startWorkload(t, zkURL(e.Addrs()...))
	restartEach(w, e, zkReconnects)
	w.finish()
	t.Logf("upgraded from %s to %s", before, e.Leader().Stat("version"))
}

// zkReconfig replaces two servers. The URL lists the old and the new servers throughout.
func zkReconfig(t *testing.T) {
	e := zkserver.StartEnsemble(t)
	added := e.NewNode("participant")
	w := startWorkload(t, zkURL(append(e.Addrs(), added.Addr())...))
	w.step("add a server", nothing, func() { e.Add(added) })
	w.step("remove a follower", zkReconnects, func() { e.Remove(e.Followers()[0]) })
	w.step("remove the leader", zkReconnects, func() { e.Remove(e.Leader()) })
	w.finish()
}

// zkObservers connects only to observers. One of them follows the leader, and the other a follower.
func zkObservers(t *testing.T) {
	e := zkserver.StartEnsemble(t, fmt.Sprint("observerMasterPort=", zkserver.FreePort(t)))
	direct, indirect := e.NewNode("observer"), e.NewNode("observer")
	e.Add(direct, "observerMasterPort=0")
	e.Add(indirect)
	url := zkURL(direct.Addr(), indirect.Addr())
	w := startWorkload(t, url)
	stdout, _, _ := cli(t, url)("doctor", "--ignore", "version")
	require.NotContains(t, stdout, "WARNING")
	w.step("stop the observer that follows the leader", zkReconnects, direct.Stop)
	restartEach(w, e, zkReconnects)
	w.step("switch to the other observer", zkReconnects, func() {
		direct.Start()
		indirect.Stop()
	})
	w.finish()
}

func zkLoadBalancer(t *testing.T) {
	e := zkserver.StartEnsemble(t)
	addr, balancer := startBalancer(t, e.Addrs()...)
	w := startWorkload(t, zkURL(addr))
	w.step("restart the load balancer", refusedCommands.or(zkReconnects), func() { balancer.Restart(t) })
	leader := e.Leader()
	w.step("stop the leader", zkReconnects, leader.Stop)
	w.step("start it", zkReconnects, func() { leader.Start() })
	w.step("freeze a follower, and then remove it", zkReconnects, func() {
		frozen := e.Followers()[0]
		frozen.Freeze()
		time.Sleep(10 * time.Second) // until a health check would take it out of the rotation
		frozen.Stop()
	})
	w.finish()
}

// zkMaintenance purges snapshots and replaces disks, on servers that throttle requests.
func zkMaintenance(t *testing.T) {
	e := zkserver.StartEnsemble(t, "snapCount=20", "request_throttle_max_requests=2")
	w := startWorkload(t, zkURL(e.Addrs()...))
	leader := e.Leader()
	snapshots := func() int { return len(must(filepath.Glob(filepath.Join(leader.Dir(), "version-2", "snapshot.*")))) }
	w.step("purge snapshots", nothing, func() {
		testwait.Eventually(t, "snapshots", func() bool { return snapshots() > 8 })
		require.Contains(t, leader.Tool("", "server.PurgeTxnLog", leader.Dir(), "-n", "3"), "Removing file")
	})
	for _, n := range []*zkserver.Node{e.Followers()[0], leader} {
		w.step(fmt.Sprint("replace the disk of ", n), zkReconnects, func() {
			n.Stop()
			require.NoError(t, os.RemoveAll(filepath.Join(n.Dir(), "version-2")))
			n.Start()
		})
	}
	w.finish()
}

// zkQuorumLoss leaves one server, which enters read-only mode, for less than the TTL.
func zkQuorumLoss(t *testing.T) {
	e := zkserver.StartEnsemble(t, "-Dreadonlymode.enabled=true")
	w := startWorkload(t, zkURL(e.Addrs()...))
	leader, followers := e.Leader(), e.Followers()
	var outage time.Duration
	// Calls give up after 20 s, which a busy machine can need for this step and an election. Holds must still last.
	timedOut := func(report) bool { return outage > 15*time.Second }
	w.step("stop two servers, and start one again", permit(zkReconnects).or(timedOut), func() {
		start := time.Now()
		followers[0].Stop()
		leader.Stop()
		testwait.Eventually(t, "read-only mode", func() bool { return followers[1].Stat("Mode") == "read-only" })
		_, stderr, err := cli(t, zkURL(followers[1].Addr())+"?ttl=5s")("ls")
		require.Error(t, err)
		require.Contains(t, stderr, "read-only mode")
		leader.Start()
		outage = time.Since(start)
	})
	w.finish()
}

// zkLocalSessions restarts servers on which a session is local until it creates an ephemeral node.
func zkLocalSessions(t *testing.T) {
	e := zkserver.StartEnsemble(t, "localSessionsEnabled=true", "localSessionsUpgradingEnabled=true")
	w := startWorkload(t, zkURL(e.Addrs()...))
	must(must(w.clients[2].Mutex("upgraded", nil)).Lock(t.Context())) // the watcher's session would end with its server
	restartEach(w, e, zkReconnects)
	w.finish()
}

func zkOptimizedWatchManager(t *testing.T) {
	e := zkserver.StartEnsemble(t)
	w := startWorkload(t, zkURL(e.Addrs()...))
	restartEach(w, e, naming("WatchManagerOptimized").or(zkReconnects), "watchManagerName=org.apache.zookeeper.server.watch.WatchManagerOptimized")
	w.finish()
}
