package cli

import (
	"database/sql"
	"net"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// awaitReplication waits for a finding about replication, and requires that the check does not pass at the same time.
func awaitReplication(t *testing.T, url string, severity checkup.Severity, text string) diagnosis {
	t.Helper()
	d := awaitFinding(t, url, checkup.Replication, severity, text)
	if severity == checkup.OK {
		return d.passes(checkup.Replication)
	}
	return d.lacks(checkup.Replication, checkup.OK)
}

// replicationLink returns a link through which a replica can connect to the primary at addr.
func replicationLink(t *testing.T, addr string) (link *faultlink.Link, host, port string) {
	link, err := faultlink.New(addr)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	host, port, _ = net.SplitHostPort(link.Addr())
	return link, host, port
}

// requireStallFound silences a synchronous replica without disconnecting it.
func requireStallFound(t *testing.T, url string, link *faultlink.Link, db *sql.DB) {
	t.Helper()
	execSQL(t, db, "CREATE TABLE orders (id INT PRIMARY KEY)")
	link.Stall(faultlink.Both)
	var writer errgroup.Group
	writer.Go(func() error {
		_, err := db.ExecContext(t.Context(), "INSERT INTO orders VALUES (1)")
		return err
	})
	awaitReplication(t, url, checkup.Critical, "a commit has waited")
	link.Resume()
	require.NoError(t, writer.Wait())
}

func TestDoctorPostgresStandbys(t *testing.T) {
	t.Parallel()
	primary := pgserver.Start(t)
	local := primary.Database(t)
	url := local + "&synchronous_commit=on"
	db, ann := openSQL(t, "pgx", local), url+"&user=ann"
	execSQL(t, db, "CREATE ROLE ann LOGIN")
	standbyURL := strings.Replace(ann, primary.Addr(), primary.StartReplica(t).Addr(), 1)
	standby := openSQL(t, "pgx", strings.TrimSuffix(standbyURL, "&user=ann"))
	set := func(db *sql.DB, name, value string) {
		execSQL(t, db, "ALTER SYSTEM SET "+name+" = '"+value+"'", "SELECT pg_reload_conf()")
	}
	if checkup.Older(postgresVersion(t, db), "13") {
		t.Skip("primary_conninfo cannot be reloaded")
	}
	link, host, port := replicationLink(t, primary.Addr())
	set(standby, "wal_retrieve_retry_interval", "100ms")
	set(standby, "primary_conninfo", "host="+host+" port="+port+" user=postgres application_name=east-1")
	for _, c := range []struct{ blocking, working string }{
		{`west`, `west, "EAST-1"`},
		{`ANY 2 ("east-1", west)`, `any 1(west,"east-1")`},
		{`2 (*)`, `FIRST 1 ("a""b", "east-1")`},
		{`"west,east-1"`, `*`},
	} {
		set(db, "synchronous_standby_names", c.blocking)
		awaitReplication(t, url, checkup.Critical, c.blocking)
		awaitReplication(t, ann, checkup.Critical, c.blocking)
		set(db, "synchronous_standby_names", c.working)
		awaitReplication(t, url, checkup.OK, "1 of 1 streaming")
		awaitReplication(t, ann, checkup.Info, "not verified")
	}
	requireStallFound(t, url, link, openSQL(t, "pgx", url))
	doctor(t, standbyURL).lacks(checkup.Replication, checkup.Warning).lacks(checkup.Replication, checkup.Unknown)
	set(standby, "primary_conninfo", "")
	awaitReplication(t, standbyURL, checkup.Warning, "not streaming")
	awaitReplication(t, ann, checkup.Critical, "0 of 1 required")
}

func postgresVersion(t *testing.T, db *sql.DB) (version string) {
	require.NoError(t, db.QueryRowContext(t.Context(), "SHOW server_version").Scan(&version))
	return version
}

func TestDoctorPostgresLogicalClient(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t, "-c", "wal_level=logical", "-c", "synchronous_standby_names=*")
	local, subscriber := server.Database(t), server.Database(t)
	url := local + "&synchronous_commit=on"
	execSQL(t, openSQL(t, "pgx", local), "CREATE ROLE ann LOGIN", "CREATE PUBLICATION cdc", "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')")

	idle, err := pgconn.Connect(testwait.Context(t), local+"&replication=true") // connected, but not streaming
	require.NoError(t, err)
	awaitReplication(t, url, checkup.Critical, "0 of 1 required")
	require.NoError(t, idle.Close(t.Context()))

	execSQL(t, openSQL(t, "pgx", subscriber), "CREATE SUBSCRIPTION cdc CONNECTION '"+local+"' PUBLICATION cdc WITH (create_slot = false)")
	awaitReplication(t, url, checkup.Warning, `matches "cdc"`)
	awaitReplication(t, url+"&user=ann", checkup.Warning, `matches "cdc"`)
	doctor(t, local+"&synchronous_commit=local").finds(checkup.SingleMember, checkup.Info, "no replica")
}

// mysqlUsers creates a database with a lock table, and returns its name and the URLs of root and of a user with the documented grants.
func mysqlUsers(t *testing.T, server *mariaserver.Server) (name, root, app string) {
	name = server.Database(t)
	server.Exec(t, "CREATE USER app IDENTIFIED BY 'secret'", "GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE ON "+name+".* TO app")
	root, app = "mysql://root@"+server.Addr()+"/"+name, "mysql://app:secret@"+server.Addr()+"/"+name
	mustRun(t, root, "hold", "x", "--", "true")
	return name, root, app
}

func TestDoctorMySQLReplication(t *testing.T) {
	t.Parallel()
	mariaDB := mariaserver.IsMariaDB(t)
	primary := mariaserver.Start(t, "--log-bin=log", "--server-id=1", "--innodb-flush-log-at-trx-commit=1", "--sync-binlog=0")
	replica := mariaserver.Start(t, "--server-id=2")
	name, root, app := mysqlUsers(t, primary)
	d := doctor(t, app, "--ignore", "durability").finds(checkup.Durability, checkup.Warning, "sync_binlog is 0")
	d.lacks(checkup.Replication, checkup.OK).exits(cmdutil.ExitOK)
	require.NotRegexp(t, "REPLICATION SLAVE|PROCESS", d.output)
	doctor(t, root).finds(checkup.SingleMember, checkup.Info, "no replica")

	words := strings.NewReplacer("replication source", "master", "source", "master", "replica", "slave")
	if !mariaDB {
		words = strings.NewReplacer()
		d.finds(checkup.Replication, checkup.Info, "not verified")
		primary.Exec(t, "INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'")
		replica.Exec(t, "INSTALL PLUGIN rpl_semi_sync_replica SONAME 'semisync_replica.so'")
	}
	set := func(setting string) { primary.Exec(t, words.Replace("SET GLOBAL rpl_semi_sync_source_"+setting)) }
	link, host, port := replicationLink(t, primary.Addr())
	replica.Exec(t, words.Replace("SET GLOBAL rpl_semi_sync_replica_enabled = ON"),
		words.Replace("change replication source to source_host = '"+host+"', source_port = "+port+
			", source_user = 'root', source_ssl = 0, source_heartbeat_period = 0.1"), "START REPLICA")
	awaitReplication(t, root, checkup.Warning, "replication is asynchronous")
	if mariaDB {
		awaitReplication(t, "mysql://root@"+replica.Addr()+"/"+name, checkup.Warning, "a replica that accepts writes")
	}

	set("wait_point = AFTER_COMMIT")
	set("enabled = ON")
	awaitReplication(t, app, checkup.Warning, "no replica responds for 10000 ms")
	set("timeout = 4294967295")
	awaitReplication(t, app, checkup.Warning, "wait_point = AFTER_SYNC")
	set("wait_point = AFTER_SYNC")
	awaitReplication(t, app, checkup.OK, "semi-synchronous")
	set("wait_no_replica = OFF")
	awaitReplication(t, app, checkup.Warning, "when the replicas disconnect")
	set("wait_no_replica = ON")
	db := openSQL(t, "mysql", "root@tcp("+primary.Addr()+")/"+name)
	requireStallFound(t, app, link, db)

	replica.Exec(t, "STOP REPLICA")
	awaitReplication(t, app, checkup.Critical, "every write blocks")
	set("timeout = 1")
	execSQL(t, db, "INSERT INTO orders VALUES (2)")
	set("timeout = 4294967295")
	awaitReplication(t, app, checkup.Warning, "has fallen back to asynchronous")
}

func TestDoctorGalera(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	nodes := mariaserver.StartCluster(t, 3)
	node := nodes[0]
	_, _, app := mysqlUsers(t, node)
	awaitReplication(t, app, checkup.OK, "3 nodes").passes(checkup.SingleMember)
	node.Exec(t, "SET GLOBAL wsrep_desync = ON")
	awaitReplication(t, app, checkup.Warning, "Desynced")
	node.Exec(t, "SET GLOBAL wsrep_desync = OFF", "SET GLOBAL wsrep_provider_options = 'pc.ignore_sb=true'")
	awaitReplication(t, app, checkup.Warning, "split brain")
	node.Exec(t, "SET GLOBAL wsrep_provider_options = 'pc.ignore_sb=false'", "SET GLOBAL wsrep_provider_options = 'gmcast.isolate=1'")
	awaitReplication(t, app, checkup.Critical, "non-Primary")
	awaitFinding(t, strings.Replace(app, node.Addr(), nodes[1].Addr(), 1), checkup.SingleMember, checkup.Warning, "two members")
}

func TestDoctorGroupReplication(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	if mariaserver.IsMariaDB(t) {
		t.Skip("Group Replication requires MySQL")
	}
	seed := closedAddr(t)
	start := func(id, addr string) *mariaserver.Server {
		return mariaserver.Start(t, "--server-id="+id, "--log-bin=log", "--log-replica-updates", "--gtid-mode=ON", "--enforce-gtid-consistency=ON",
			"--performance-schema=ON", "--report-host=127.0.0.1", "--plugin-load-add=group_replication.so", "--group-replication-start-on-boot=OFF",
			"--group-replication-ssl-mode=DISABLED", "--group-replication-recovery-use-ssl=OFF", "--group-replication-ip-allowlist=127.0.0.1",
			"--group-replication-group-name=aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa", "--group-replication-local-address="+addr, "--group-replication-group-seeds="+seed)
	}
	first, second := start("1", seed), start("2", closedAddr(t))
	_, _, app := mysqlUsers(t, first)
	awaitReplication(t, app, checkup.Info, "grant SELECT on performance_schema.replication_group_members")
	first.Exec(t, "GRANT SELECT ON performance_schema.replication_group_members TO app")
	awaitReplication(t, app, checkup.Critical, "OFFLINE")
	first.Exec(t, "SET GLOBAL group_replication_bootstrap_group = ON", "START GROUP_REPLICATION")
	awaitFinding(t, app, checkup.SingleMember, checkup.Warning, "one member").lacks(checkup.Replication, checkup.OK)
	second.Exec(t, "START GROUP_REPLICATION USER = 'root'")
	awaitReplication(t, app, checkup.OK, "2 online members").finds(checkup.SingleMember, checkup.Warning, "two members")
	require.NoError(t, second.Process().Kill())
	awaitReplication(t, app, checkup.Critical, "no majority")
	require.NoError(t, first.Process().Kill()) // a graceful shutdown would wait for the group
}
