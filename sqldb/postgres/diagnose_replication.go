package postgres

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// A walClient is a connection that receives the WAL.
type walClient struct {
	name    string
	standby bool // false for a client that cannot be promoted: a logical subscriber or an archiver
	hidden  bool // the user may not see the client's state
	lagging bool // the client is known not to acknowledge commits yet
}

// walClientsQuery works for every user, but the state is NULL without pg_read_all_stats. Only a logical client is connected
// to a database. A base backup never acknowledges a commit.
const walClientsQuery = `SELECT r.application_name, a.datid IS NULL AND r.application_name NOT IN ('pg_receivewal', 'barman_receive_wal'),
		r.state IS NULL, r.state IS NOT NULL AND (r.state <> 'streaming' OR r.flush_lsn IS NULL)
	FROM pg_stat_replication r JOIN pg_stat_activity a USING (pid)
	WHERE r.application_name <> 'pg_basebackup' AND r.state IS DISTINCT FROM 'backup'`

func (s server) walClients(ctx context.Context) (clients []walClient, err error) {
	rows, err := s.db.QueryContext(ctx, walClientsQuery)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var c walClient
		if err := rows.Scan(&c.name, &c.standby, &c.hidden, &c.lagging); err != nil {
			return nil, err
		}
		clients = append(clients, c)
	}
	return clients, rows.Err()
}

// checkReplication checks a primary with the given values of synchronous_standby_names and synchronous_commit.
func (s server) checkReplication(ctx context.Context, standbys, commit string) {
	switch clients, err := s.walClients(ctx); {
	case err != nil:
		s.Unknown(checkup.Replication, Fault(err), "")
	case standbys != "" && commit != "off" && commit != "local":
		s.checkSynchronous(ctx, standbys, clients)
	case slices.ContainsFunc(clients, func(c walClient) bool { return c.standby }):
		s.Add(checkup.Replication, checkup.Warning, "set synchronous_standby_names and synchronous_commit = on, or protect writes with Guard",
			"replication is asynchronous, so %s", checkup.AsyncRisk)
	default:
		s.NoReplicas()
	}
}

func (s server) checkSynchronous(ctx context.Context, standbys string, clients []walClient) {
	needed, names := parseStandbyNames(standbys)
	clients = slices.DeleteFunc(clients, func(c walClient) bool {
		return c.lagging || !slices.ContainsFunc(names, func(name string) bool { return name == "*" || strings.EqualFold(name, c.name) })
	})
	switch other := slices.IndexFunc(clients, func(c walClient) bool { return !c.standby }); {
	case len(clients) < needed:
		s.Add(checkup.Replication, checkup.Critical, "restore the standbys, or list their application_name in synchronous_standby_names",
			"%d of %d required standbys are streaming (synchronous_standby_names is %s), so every write blocks", len(clients), needed, standbys)
	case !s.CommitsProceed(ctx, func() (string, error) { return s.waitingCommit(ctx) }):
	case other >= 0:
		s.Add(checkup.Replication, checkup.Warning, "list only physical standbys in synchronous_standby_names, by name",
			"synchronous_standby_names matches %q, a logical client or WAL archiver that can acknowledge commits instead of a standby, so %s",
			clients[other].name, checkup.AsyncRisk)
	case slices.ContainsFunc(clients, func(c walClient) bool { return c.hidden }): // the privilege would reveal every user's queries
		s.Unverified(checkup.Replication, "add --latency to test a write, or have an administrator inspect pg_stat_replication",
			"replication is synchronous and enough standbys are connected, but the user cannot see whether they have caught up")
	default:
		s.OK(checkup.Replication, "replication is synchronous: each commit waits for %d of %d streaming standbys", needed, len(clients))
	}
}

// waitingCommit identifies the oldest commit that is waiting for a standby, among the sessions that the user may inspect.
func (s server) waitingCommit(ctx context.Context) (started string, err error) {
	err = s.db.QueryRowContext(ctx, "SELECT COALESCE(min(query_start)::text, '') FROM pg_stat_activity WHERE wait_event = 'SyncRep'").Scan(&started)
	return started, Fault(err)
}

var (
	standbyCount = lazyregexp.New(`(?i)^\s*(?:any|first)?\s*(\d+)\s*\(`)
	standbyName  = lazyregexp.New(`"(?:[^"]|"")*"|[^\s,()"]+`)
)

// parseStandbyNames parses a value of synchronous_standby_names, which the server has validated.
func parseStandbyNames(setting string) (needed int, names []string) {
	needed = 1
	if match := standbyCount().FindStringSubmatch(setting); match != nil {
		needed, _ = strconv.Atoi(match[1]) // the pattern matches only digits
		setting = setting[len(match[0]):]
	}
	for _, name := range standbyName().FindAllString(setting, -1) {
		if name[0] == '"' {
			name = strings.ReplaceAll(name[1:len(name)-1], `""`, `"`)
		}
		names = append(names, name)
	}
	return needed, names
}

// checkStandby adds a finding if a standby is not connected to a primary.
func (s server) checkStandby(ctx context.Context) {
	const query = "SELECT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE COALESCE(status, 'streaming') = 'streaming')"
	var receiving bool
	if err := s.db.QueryRowContext(ctx, query).Scan(&receiving); err != nil {
		s.Unknown(checkup.Replication, Fault(err), "")
	} else if !receiving {
		s.Add(checkup.Replication, checkup.Warning, "check the standby's primary_conninfo and its log",
			"the standby is not streaming from a primary, so %s", checkup.AsyncRisk)
	}
}
