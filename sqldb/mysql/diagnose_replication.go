package mysql

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/checkup"
)

const (
	// minSemiSyncTimeout leaves an operator time to act before replication becomes asynchronous.
	minSemiSyncTimeout = 24 * time.Hour

	asyncRemedy = "use semi-synchronous replication or Group Replication, or protect writes with Guard"
)

func (s *server) checkReplication(ctx context.Context) {
	switch {
	case s.settings["wsrep_on"] == "ON" && s.settings["wsrep_provider"] != "none":
		s.checkGalera()
	case s.settings["group_replication_group_name"] != "":
		s.checkGroup(ctx)
	case s.settings["log_bin"] == "OFF":
		s.NoReplicas()
	case s.settings["rpl_semi_sync_source_enabled"] == "ON":
		s.checkSemiSync(ctx, "rpl_semi_sync_source_", "replica")
	case s.settings["rpl_semi_sync_master_enabled"] == "ON":
		s.checkSemiSync(ctx, "rpl_semi_sync_master_", "slave")
	default:
		s.checkAsync(ctx)
	}
	if cmp.Or(s.status["slaves_running"], "0") != "0" && s.settings["read_only"] == "OFF" { // only MariaDB has the count
		s.Add(checkup.Replication, checkup.Warning, "use the address of the primary in every client, and turn on read_only on its replicas",
			"the server is a replica that accepts writes, so its locks do not exclude locks on its primary")
	}
}

func (s *server) checkGalera() {
	size, err := strconv.Atoi(s.status["wsrep_cluster_size"])
	switch component, state := s.status["wsrep_cluster_status"], s.status["wsrep_local_state_comment"]; {
	case err != nil:
		s.Unknown(checkup.Replication, errors.New("the server does not report wsrep_cluster_size"), "")
		return
	case component != "Primary" || s.status["wsrep_ready"] != "ON":
		s.Add(checkup.Replication, checkup.Critical, "reconnect the node to a majority of the cluster, or use another node",
			"the Galera node refuses locks: wsrep_cluster_status is %s, and wsrep_ready is %s", component, s.status["wsrep_ready"])
		return
	case state != "Synced":
		s.Add(checkup.Replication, checkup.Warning, "wait for the state transfer, turn off wsrep_desync, or use another node",
			"the Galera node is %s, so it can lag behind the cluster", state)
	case strings.Contains(s.settings["wsrep_provider_options"], "pc.ignore_sb = true"):
		s.Add(checkup.Replication, checkup.Warning, "remove pc.ignore_sb from wsrep_provider_options",
			"the Galera node accepts writes during a split brain, and a lock can then have two holders")
	case size > 1:
		s.OK(checkup.Replication, "the node is in sync with a Galera cluster of %d nodes", size)
	}
	s.CheckMembers(size, size) // Galera counts only connected nodes
}

// groupQuery selects the server's own state, and the numbers of all, online and unreachable members. A server that has never
// joined can list itself without an ID.
const groupQuery = `SELECT COALESCE(MAX(CASE WHEN member_id = @@server_uuid THEN member_state END), 'OFFLINE'), COUNT(*),
	COUNT(CASE member_state WHEN 'ONLINE' THEN 1 END), COUNT(CASE member_state WHEN 'UNREACHABLE' THEN 1 END)
	FROM performance_schema.replication_group_members`

func (s *server) checkGroup(ctx context.Context) {
	var state string
	var members, online, unreachable int
	switch err := fault(s.db.QueryRowContext(ctx, groupQuery).Scan(&state, &members, &online, &unreachable)); {
	case checkup.IsDenied(err):
		s.Unverified(checkup.Replication, "grant SELECT on performance_schema.replication_group_members, which only describes the group's members",
			"the state of Group Replication")
	case err != nil:
		s.Unknown(checkup.Replication, err, "")
	case members == 0 && s.settings["performance_schema"] == "OFF":
		s.Unverified(checkup.Replication, "turn on performance_schema", "the state of Group Replication")
	case state != "ONLINE":
		s.Add(checkup.Replication, checkup.Critical, "use the group's primary, or rejoin the group with START GROUP_REPLICATION",
			"the server's Group Replication state is %s, so any lock that it grants does not exclude locks in the group", state)
	case 2*unreachable >= members:
		s.Add(checkup.Replication, checkup.Critical, "restore the other members or the network path to them",
			"%d of %d group members are unreachable, so there is no majority, and every write blocks", unreachable, members)
	default:
		s.CheckMembers(members, online)
		if online > 1 {
			s.OK(checkup.Replication, "the server is one of %d online members of a replication group", online)
		}
	}
}

// checkSemiSync checks a server that has semi-synchronous replication enabled. The names of its variables start with prefix,
// and use the given word for a replica.
func (s *server) checkSemiSync(ctx context.Context, prefix, replica string) {
	const restore = "restore the replicas, and enable semi-synchronous replication on them"
	clients, clientsErr := strconv.Atoi(s.status[prefix+"clients"])
	needed, neededErr := strconv.Atoi(cmp.Or(s.settings[prefix+"wait_for_"+replica+"_count"], "1")) // MariaDB always waits for one
	millis, timeoutErr := strconv.ParseUint(s.settings[prefix+"timeout"], 10, 64)
	if err := cmp.Or(clientsErr, neededErr, timeoutErr); err != nil {
		s.Unknown(checkup.Replication, err, "")
		return
	}
	safe := true
	warn := func(remedy, format string, args ...any) {
		safe = false
		s.Add(checkup.Replication, checkup.Warning, remedy, format, args...)
	}
	if millis < uint64(minSemiSyncTimeout.Milliseconds()) {
		warn("set "+prefix+"timeout = 4294967295, so that writes wait for a replica",
			"replication becomes asynchronous if no replica responds for %d ms; after that, %s", millis, checkup.AsyncRisk)
	}
	if name := prefix + "wait_no_" + replica; s.settings[name] == "OFF" {
		warn("set "+name+" = ON", "replication becomes asynchronous when the replicas disconnect; after that, %s", checkup.AsyncRisk)
	}
	switch {
	case s.status[prefix+"status"] != "ON":
		warn(restore, "semi-synchronous replication has fallen back to asynchronous, so %s", checkup.AsyncRisk)
	case clients < needed && safe: // the server never stops waiting
		safe = false
		s.Add(checkup.Replication, checkup.Critical, restore, "%d of %d required semi-synchronous replicas are connected, so every write blocks", clients, needed)
	case clients < needed:
		warn(restore, "%d of %d required semi-synchronous replicas are connected", clients, needed)
	case !s.CommitsProceed(ctx, func() (string, error) { return s.waitingCommit(ctx, prefix) }):
		safe = false
	}
	if s.settings[prefix+"wait_point"] == "AFTER_COMMIT" {
		warn("set "+prefix+"wait_point = AFTER_SYNC", "clients can read a write before any replica has it, so they can act on a write that a failover loses")
	}
	if safe {
		s.OK(checkup.Replication, "replication is semi-synchronous: each commit waits for %d of %d connected replicas", needed, clients)
	}
}

// waitingCommit returns the number of acknowledged commits if another one is waiting for a replica, and otherwise "".
func (s *server) waitingCommit(ctx context.Context, prefix string) (string, error) {
	status, err := variables(ctx, s.db, "SHOW GLOBAL STATUS LIKE '"+prefix+"%'")
	if err != nil || status[prefix+"wait_sessions"] == "0" {
		return "", fault(err)
	}
	return status[prefix+"yes_tx"], nil
}

func (s *server) checkAsync(ctx context.Context) {
	switch replicated, err := s.hasReplicas(ctx); {
	case checkup.IsDenied(err): // the privilege would let the user read every database's changes
		s.Unverified(checkup.Replication, "if the server has replicas, "+asyncRemedy,
			"the user cannot list replicas; any replica is asynchronous, so %s", checkup.AsyncRisk)
	case err != nil:
		s.Unknown(checkup.Replication, err, "")
	case replicated:
		s.Add(checkup.Replication, checkup.Warning, asyncRemedy, "replication is asynchronous, so %s", checkup.AsyncRisk)
	default:
		s.NoReplicas()
	}
}

func (s *server) hasReplicas(ctx context.Context) (bool, error) {
	if count, known := s.status["slaves_connected"]; known { // only MariaDB has the count
		return count != "0", nil
	}
	statement := "SHOW REPLICAS"
	if checkup.Older(s.settings["version"], "8.0.22") {
		statement = "SHOW SLAVE HOSTS"
	}
	rows, err := s.db.QueryContext(ctx, statement)
	if err != nil {
		return false, fault(err)
	}
	defer rows.Close()
	return rows.Next(), fault(rows.Err())
}
