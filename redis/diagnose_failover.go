package redis

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/checkup"
)

// Replication is always asynchronous on Redis, so users often ignore that check. Whatever prevents a failover is therefore
// reported as checkup.SingleMember.

// maxReplicaLag is the default of min-replicas-max-lag, in seconds. A working replica reports to its master every second.
const maxReplicaLag = 10

// hasFlag reports whether a comma-separated list has any of the flags.
func hasFlag(list string, flags ...string) bool {
	return slices.ContainsFunc(strings.Split(list, ","), func(flag string) bool { return slices.Contains(flags, flag) })
}

// isDown reports whether a Sentinel cannot use the master, replica or other Sentinel that it has described.
func isDown(instance map[string]string) bool {
	return hasFlag(instance["flags"], "s_down", "o_down", "disconnected")
}

// checkQuorum checks whether one Sentinel can get a failover of the master authorized. It counts as SENTINEL CKQUORUM does,
// but with a command that clients already use, and without waiting for down-after-milliseconds.
func checkQuorum(ctx context.Context, m *checkup.Member, sentinel *redis.SentinelClient, master map[string]string) {
	others, err := sentinel.Sentinels(ctx, master["name"]).Result()
	quorum, quorumErr := strconv.Atoi(master["quorum"])
	if err = cmp.Or(classifyError(err), quorumErr); checkup.IsDenied(err) {
		m.Unverified(checkup.SingleMember, "allow the user to run SENTINEL SENTINELS", "whether the Sentinels have a quorum")
		return
	}
	if err != nil {
		m.Unknown(checkup.SingleMember, err, "")
		return
	}
	const restore = "restore the other Sentinels, or run SENTINEL RESET if they were removed permanently"
	known := len(others) + 1
	usable, needed := len(slices.DeleteFunc(others, isDown))+1, max(quorum, known/2+1)
	switch {
	case quorum > known:
		m.Add(checkup.SingleMember, checkup.Warning, "lower the quorum to a majority of the Sentinels",
			"the quorum (%d) exceeds the number of Sentinels (%d), so there is no failover", quorum, known)
	case usable < needed:
		m.Add(checkup.SingleMember, checkup.Warning, restore, "only %d of %d Sentinels are reachable and %d must agree, so there is no failover", usable, known, needed)
	case known < 3:
		m.Add(checkup.SingleMember, checkup.Warning, "run at least three Sentinels on separate machines",
			"fewer than three Sentinels monitor the master, so losing one of them prevents a failover")
	case usable < known:
		m.Add(checkup.SingleMember, checkup.Warning, restore, "only %d of %d Sentinels are reachable, and a failover needs %d", usable, known, needed)
	case needed == known:
		m.Add(checkup.SingleMember, checkup.Warning, "lower the quorum to a majority of the Sentinels",
			"the quorum requires all %d Sentinels, so losing one of them prevents a failover", known)
	}
	if isDown(master) {
		m.Add(checkup.SingleMember, checkup.Warning, "check the master, the Sentinel's auth-pass, and the network path between them",
			"the Sentinel cannot reach the master")
	}
}

// checkCandidates checks whether a Sentinel has a replica to promote.
func checkCandidates(m *checkup.Member, replicas []map[string]string) {
	switch reachable := slices.DeleteFunc(slices.Clone(replicas), isDown); {
	case len(reachable) == 0:
		m.Add(checkup.SingleMember, checkup.Warning, "add or restore a replica", "the Sentinel cannot reach any replica, so there is no failover")
	case !slices.ContainsFunc(reachable, func(replica map[string]string) bool { return replica["slave-priority"] != "0" }):
		m.Add(checkup.SingleMember, checkup.Warning, "set replica-priority above 0 on a replica",
			"every reachable replica has a replica-priority of 0, so there is no failover")
	}
}

// checkMasterLink checks a server that should be a replica.
func (s *server) checkMasterLink() {
	if s.has(checkup.SingleMember, "role") && s.info["master_link_status"] != "up" {
		s.Add(checkup.SingleMember, checkup.Warning, "check the replica's replicaof and masterauth settings, and its log",
			"the replica is not replicating from a master, so a failover to it is impossible or loses writes")
	}
}

// checkReplicaLinks checks the replicas that are connected to a master.
func (s *server) checkReplicaLinks() {
	for i := range s.number("connected_slaves") {
		replica := map[string]string{}
		for pair := range strings.SplitSeq(s.info["slave"+strconv.FormatInt(i, 10)], ",") {
			name, value, _ := strings.Cut(pair, "=")
			replica[name] = value
		}
		if lag, err := strconv.Atoi(replica["lag"]); err == nil && (lag > maxReplicaLag || replica["state"] != "online") {
			s.Add(checkup.SingleMember, checkup.Warning, "wait for the replica to sync, or restore it",
				"the replica %s:%s is not in sync (state %s, lag %ds), so a failover to it is impossible or loses writes",
				replica["ip"], replica["port"], replica["state"], lag)
		}
	}
}

// checkClusterState adds a finding if a node refuses requests, or some slots have no master.
func (s *server) checkClusterState(ctx context.Context) {
	switch info, err := s.client.ClusterInfo(ctx).Result(); {
	case checkup.IsDenied(classifyError(err)):
		s.Unverified(checkup.ReadOnly, "allow the user to run CLUSTER INFO (+cluster|info)", "whether the cluster serves every slot")
	case err != nil:
		s.Unknown(checkup.ReadOnly, classifyError(err), "")
	case !strings.Contains(info, "cluster_state:ok"), !strings.Contains(info, "cluster_slots_assigned:16384"):
		s.Add(checkup.ReadOnly, checkup.Critical, `restore the masters and assign every slot; "redis-cli --cluster check" shows what is missing`,
			"the cluster is down or has unassigned slots, so some or all locks are unavailable")
	}
}

// checkMigration reports a slot of the prefix that this master is migrating, which other nodes do not list.
func (s *server) checkMigration(ctx context.Context) {
	migrating := "->-"
	if hashTag(s.layout.prefix) != "" {
		migrating = fmt.Sprintf("[%d->-", slotOf(s.layout.prefix))
	}
	if strings.Contains(s.client.ClusterNodes(ctx).Val(), migrating) { // checkClusterNodes reports an error
		s.Add(checkup.ReadOnly, checkup.Warning, `let the resharding finish, or run "redis-cli --cluster fix" if it was interrupted`,
			"a hash slot is migrating, so its locks and recipes are unavailable")
	}
}

// checkClusterNodes checks whether a cluster can fail over. Unlike the slot map, CLUSTER NODES includes failed replicas.
func (s *server) checkClusterNodes(ctx context.Context, r *checkup.Report) {
	nodes, err := s.client.ClusterNodes(ctx).Result()
	if err = classifyError(err); checkup.IsDenied(err) {
		r.Unverified(checkup.SingleMember, "allow the user to run CLUSTER NODES (+cluster|nodes)", "whether the cluster can fail over")
		return
	}
	if err != nil {
		r.Unknown(checkup.SingleMember, err, "")
		return
	}
	masters, promotable := map[string]string{}, map[string]bool{} // by the master's ID
	for line := range strings.Lines(nodes) {
		fields := strings.Fields(line) // ID, address, flags, master, ping, pong, epoch, link, slots…
		if len(fields) < 8 {
			continue
		}
		addr, _, _ := strings.Cut(fields[1], "@")
		failed := hasFlag(fields[2], "fail", "fail?")
		if failed {
			r.Add(checkup.SingleMember, checkup.Warning, "restore the node, or remove it with CLUSTER FORGET", "the cluster cannot reach its node %s", addr)
		}
		if hasFlag(fields[2], "slave") {
			promotable[fields[3]] = promotable[fields[3]] || !failed && !hasFlag(fields[2], "nofailover")
		} else if len(fields) > 8 {
			masters[fields[0]] = addr
		}
	}
	for _, id := range slices.Sorted(maps.Keys(masters)) {
		if ok, replicated := promotable[id]; replicated && !ok {
			r.Add(checkup.SingleMember, checkup.Warning, "restore a replica, or turn off its cluster-replica-no-failover",
				"no replica of the master %s can be promoted, so there is no failover", masters[id])
		}
	}
	if len(masters) < 3 && len(promotable) > 0 {
		r.Add(checkup.SingleMember, checkup.Warning, "run at least three masters, unless the hosting provider performs failovers",
			"the cluster has fewer than three masters, so no majority remains to promote a replica")
	}
}
