package cli

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgbouncer"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// databaseChecks are the checks that pass on a healthy SQL database.
var databaseChecks = []checkup.ID{
	checkup.Connection, checkup.Version, checkup.Permissions, checkup.ReadOnly, checkup.LockTable, checkup.DuplicateTables,
	checkup.Durability, checkup.ClockSkew, checkup.ConnectionLimit,
}

func TestDoctorPostgres(t *testing.T) {
	t.Parallel()
	server := pgserver.StartDurable(t)
	url := server.Database(t)
	db, ann := openSQL(t, "pgx", url), url+"&user=ann"
	execSQL(t, db, "CREATE ROLE ann LOGIN", "REVOKE CREATE ON SCHEMA public FROM PUBLIC")
	doctor(t, url, "--latency").finds(checkup.LockTable, checkup.Warning, "does not exist").passes(checkup.Permissions).finds(checkup.Latency, checkup.Unknown, "")
	doctor(t, ann).finds(checkup.LockTable, checkup.Warning, "does not exist").finds(checkup.Permissions, checkup.Critical, "CREATE on the schema public")

	mustRun(t, withLeases(url), "hold", "x", "--", "true")
	doctor(t, ann).finds(checkup.Permissions, checkup.Critical, "cannot read")
	execSQL(t, db, "GRANT SELECT, INSERT ON distributed_locks TO ann")
	doctor(t, ann).finds(checkup.Permissions, checkup.Critical, "lacks UPDATE on distributed_locks")
	execSQL(t, db, "GRANT UPDATE ON distributed_locks TO ann")
	doctor(t, ann).finds(checkup.Permissions, checkup.Critical, "CREATE on the schema public")
	doctor(t, withLeases(ann), "--needs", "locks").passes(databaseChecks...).finds(checkup.SingleMember, checkup.Info, "no replica").exits(cmdutil.ExitOK)
	requireSkewFound(t, ann)
	mustOutput(t, url, "set x 1")
	doctor(t, ann).passes(checkup.ChangeLog).finds(checkup.Permissions, checkup.Info, "for prune, the user lacks DELETE on distributed_locks")
	doctor(t, ann, "--needs", "queues,enqueue").passes(checkup.Permissions) // the lock table's writers get the new tables
	doctor(t, withLeases(ann), "--needs", "queues").finds(checkup.Permissions, checkup.Critical, "does not support queues")
	execSQL(t, db, "REVOKE ALL ON distributed_locks_entries, distributed_locks_changes FROM ann")
	doctor(t, ann).finds(checkup.Permissions, checkup.Critical, "distributed_locks_entries").lacks(checkup.ChangeLog, checkup.OK)
	doctor(t, withLeases(ann)).exits(cmdutil.ExitOK)
	doctor(t, url).passes(checkup.Permissions, checkup.Durability)
	doctor(t, url+"&table=mistyped.locks").finds(checkup.Permissions, checkup.Critical, "mistyped (which does not exist)")
	execSQL(t, db, "CREATE TABLE copy (LIKE distributed_locks)")
	requireKeyMissed(t, withLeases(url+"&table=copy"))

	for _, c := range []struct {
		change, undo string
		id           checkup.ID
		severity     checkup.Severity
		text         string
	}{
		{"ALTER ROLE ann SET synchronous_commit = off", "ALTER ROLE ann RESET ALL", checkup.Durability, checkup.OK, "every commit is synced"},
		{
			"ALTER ROLE ann SET synchronous_commit = off; REVOKE EXECUTE ON FUNCTION set_config FROM PUBLIC",
			"ALTER ROLE ann RESET ALL; GRANT EXECUTE ON FUNCTION set_config TO PUBLIC", checkup.Durability, checkup.Warning, "synchronous_commit is off",
		},
		{"ALTER ROLE ann SET default_transaction_read_only = on", "ALTER ROLE ann RESET ALL", checkup.ReadOnly, checkup.Critical, "the primary is read-only"},
		{"ALTER ROLE ann CONNECTION LIMIT 5", "ALTER ROLE ann CONNECTION LIMIT -1", checkup.ConnectionLimit, checkup.Warning, "of 5 connections"},
		{"ALTER TABLE distributed_locks SET UNLOGGED", "ALTER TABLE distributed_locks SET LOGGED", checkup.Durability, checkup.Warning, "unlogged"},
		{"ALTER TABLE distributed_locks_lanes SET UNLOGGED", "ALTER TABLE distributed_locks_lanes SET LOGGED",
			checkup.Durability, checkup.Warning, "distributed_locks_lanes is unlogged"},
		{"ALTER TABLE distributed_locks ENABLE ROW LEVEL SECURITY", "ALTER TABLE distributed_locks DISABLE ROW LEVEL SECURITY",
			checkup.Permissions, checkup.Unknown, "row-level security"},
		{"REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC", "SELECT", checkup.Permissions, checkup.Critical, "EXECUTE on the functions"},
		{"CREATE SCHEMA web; CREATE TABLE web.distributed_locks (LIKE distributed_locks)", "SELECT",
			checkup.DuplicateTables, checkup.Critical, "public.distributed_locks do not exclude locks in web.distributed_locks; to share locks, "},
	} {
		execSQL(t, db, c.change)
		doctor(t, ann).finds(c.id, c.severity, c.text)
		execSQL(t, db, c.undo)
	}
	doctor(t, ann+"&table=public.distributed_locks").passes(checkup.DuplicateTables)
	requireBacklogFound(t, url, db, `INSERT INTO distributed_locks_changes (xid, revision, kind, logged_at, entry)
		SELECT xid + n, revision + n, kind, logged_at + micros * interval '1 microsecond', entry`)
}

func TestDoctorPostgresServers(t *testing.T) {
	t.Parallel()
	ca, cert, key := expiringCertificate(t)
	primary, other := pgserver.Start(t), pgserver.StartTLS(t, testserver.TLS{Cert: cert, Key: key})
	url := primary.Database(t)
	other.Database(t) // has the same name
	at := func(addrs ...string) string { return strings.Replace(url, primary.Addr(), strings.Join(addrs, ","), 1) }
	doctor(t, url).finds(checkup.Durability, checkup.Warning, "fsync is off")
	doctor(t, at(primary.Addr(), other.Addr())).finds(checkup.MixedClusters, checkup.Critical, other.Addr())
	doctor(t, at(closedAddr(t), primary.Addr())).finds(checkup.Connection, checkup.Warning, "refused").passes(checkup.ReadOnly)
	doctor(t, strings.Replace(at(other.Addr()), "sslmode=disable", "cacert="+ca, 1)).finds(checkup.Certificate, checkup.Warning, expiringServer)

	replica := primary.StartReplica(t)
	awaitFinding(t, url, checkup.Replication, checkup.Warning, "replication is asynchronous")
	doctor(t, at(replica.Addr())).finds(checkup.ReadOnly, checkup.Critical, "only a standby")
	require.False(t, doctor(t, at(replica.Addr(), primary.Addr())).passes(checkup.ReadOnly, checkup.Connection).has(checkup.MixedClusters, checkup.Critical, ""))
	for _, addr := range []string{primary.Addr(), other.Addr()} {
		execSQL(t, openSQL(t, "pgx", at(addr)), "ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
	}
	awaitFinding(t, url+"&synchronous_commit=on", checkup.Replication, checkup.OK, "replication is synchronous")
	awaitFinding(t, at(other.Addr())+"&synchronous_commit=on", checkup.Replication, checkup.Critical, "every write blocks")
}

func TestDoctorPgBouncer(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	url := pgbouncer.Start(t, server).URL(server.Database(t)) + "&pgbouncer=true"
	mustRun(t, withLeases(url), "hold", "x", "--", "true")
	d := doctor(t, url).passes(checkup.Permissions, checkup.LockTable, checkup.Version, checkup.DuplicateTables)
	if strings.Contains(d.output, "PgBouncer 1.18") {
		d.finds(checkup.PoolerVersion, checkup.Warning, "can crash on a cancel request")
	} else {
		d.finds(checkup.PoolerVersion, checkup.OK, "PgBouncer")
	}
}

func TestDoctorMySQL(t *testing.T) {
	t.Parallel()
	ca, cert, key := expiringCertificate(t)
	server := mariaserver.StartTLS(t, testserver.TLS{Cert: cert, Key: key}, "--innodb-flush-log-at-trx-commit=1")
	name := server.Database(t)
	url, ann, table := "mysql://root@"+server.Addr()+"/"+name, "mysql://ann:secret@"+server.Addr()+"/"+name, name+".distributed_locks"
	server.Exec(t, "CREATE USER ann IDENTIFIED BY 'secret'", "GRANT SELECT ON "+name+".* TO ann")
	doctor(t, url).finds(checkup.LockTable, checkup.Warning, "does not exist").passes(checkup.Permissions)
	doctor(t, ann).finds(checkup.LockTable, checkup.Warning, "does not exist").finds(checkup.Permissions, checkup.Critical, "CREATE on")

	mustRun(t, withLeases(url), "hold", "x", "--", "true")
	doctor(t, ann).finds(checkup.Permissions, checkup.Critical, "INSERT on distributed_locks, UPDATE on distributed_locks")
	server.Exec(t, "GRANT INSERT, UPDATE ON "+table+" TO ann")
	doctor(t, ann).finds(checkup.Permissions, checkup.Critical, "EXECUTE")
	doctor(t, withLeases(ann)).exits(cmdutil.ExitOK)
	server.Exec(t, "GRANT EXECUTE ON "+name+".* TO ann")
	doctor(t, ann).finds(checkup.Permissions, checkup.Critical, "CREATE on distributed_locks_sessions")
	doctor(t, withLeases(ann), "--needs", "locks").passes(databaseChecks...).exits(cmdutil.ExitOK)
	doctor(t, ann+"?cacert="+ca).finds(checkup.Certificate, checkup.Warning, expiringServer)
	requireSkewFound(t, ann)
	mustOutput(t, url, "set x 1")
	doctor(t, ann).finds(checkup.Permissions, checkup.Critical, "DELETE on")
	server.Exec(t, "GRANT INSERT, UPDATE, DELETE ON "+name+".* TO ann")
	doctor(t, url).passes(checkup.Permissions, checkup.Durability)
	server.Exec(t, "CREATE TABLE "+name+".copy AS SELECT * FROM "+table)
	doctor(t, url+"?table=copy").finds(checkup.LockTable, checkup.Critical, "not its primary key")

	for _, c := range []struct {
		change, undo string
		id           checkup.ID
		severity     checkup.Severity
	}{
		{"SET GLOBAL innodb_flush_log_at_trx_commit = 2", "SET GLOBAL innodb_flush_log_at_trx_commit = 1", checkup.Durability, checkup.Warning},
		{"ALTER TABLE " + table + "_sessions ENGINE=MyISAM", "ALTER TABLE " + table + "_sessions ENGINE=InnoDB", checkup.Durability, checkup.Warning},
		{"SET GLOBAL read_only = ON", "SET GLOBAL read_only = OFF", checkup.ReadOnly, checkup.Critical},
		{"ALTER USER ann WITH MAX_USER_CONNECTIONS 4", "ALTER USER ann WITH MAX_USER_CONNECTIONS 0", checkup.ConnectionLimit, checkup.Warning},
	} {
		server.Exec(t, c.change)
		doctor(t, ann).finds(c.id, c.severity, "")
		server.Exec(t, c.undo)
	}
	server.Exec(t, "CREATE DATABASE web", "CREATE TABLE web.distributed_locks LIKE "+table)
	doctor(t, url).finds(checkup.DuplicateTables, checkup.Warning, table+" do not exclude locks in web.distributed_locks")
	doctor(t, url+"?table="+table).passes(checkup.DuplicateTables)
	requireBacklogFound(t, url, openSQL(t, "mysql", "root@tcp("+server.Addr()+")/"+name),
		`INSERT INTO distributed_locks_changes (serial_no, logged, kind, space, name, revision, id, version, token, session, lease, created)
		SELECT serial_no + n, logged + micros, kind, space, name, revision, id, version, token, session, lease, created`)
}

// requireBacklogFound adds bursts of changes to a log that no client prunes. insert copies the log's last row, and adds n to
// its position and micros to its time.
func requireBacklogFound(t *testing.T, url string, db *sql.DB, insert string) {
	t.Helper()
	for range 2 {
		doctor(t, url).passes(checkup.ChangeLog) // one burst after an idle hour is no evidence
		execSQL(t, db, fmt.Sprintf(`%s FROM (SELECT * FROM distributed_locks_changes ORDER BY 1 DESC LIMIT 1) newest,
			(WITH RECURSIVE c(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM c WHERE i < 39)
				SELECT 1 + 40 * a.i + b.i AS n, %d AS micros FROM c a, c b) burst`, insert, time.Hour.Microseconds()))
	}
	doctor(t, url).finds(checkup.ChangeLog, checkup.Warning, "distributed_locks_changes is not being pruned")
}
