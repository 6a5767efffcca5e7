package cli

import (
	"context"
	"database/sql"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// A loggedProcess is a background lockctl whose output can be read while it runs.
type loggedProcess struct {
	*process
	log string
}

func startLogged(t *testing.T, backend string, args ...string) loggedProcess {
	t.Helper()
	return startLoggedCommand(t, lockctlCommand(t, backend, args...))
}

func startLoggedCommand(t *testing.T, cmd *exec.Cmd) loggedProcess {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	p, err := startProcess(cmd)
	require.NoError(t, err)
	t.Cleanup(p.kill)
	return loggedProcess{p, log.Name()}
}

func (p loggedProcess) output() string {
	text, _ := os.ReadFile(p.log) // the assertions on the text fail instead
	return string(text)
}

func (p loggedProcess) awaitOutput(t *testing.T, text string) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Log(p.output())
		}
	}()
	testwait.Eventually(t, "lockctl to print "+text, func() bool { return strings.Contains(p.output(), text) })
}

func (p loggedProcess) requireExit(t *testing.T, code int) {
	t.Helper()
	testwait.Await(t, p.done, "lockctl to exit")
	require.Equal(t, code, p.cmd.ProcessState.ExitCode(), p.output())
}

func mustRun(t *testing.T, backend string, args ...string) {
	t.Helper()
	code, stderr := runSubprocess(t, backend, args...)
	require.Equal(t, cmdutil.ExitOK, code, stderr)
	require.Empty(t, stderr)
}

func openSQL(t *testing.T, driver, source string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, source)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

type sqlExecer interface {
	ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error)
}

func execSQL(t *testing.T, db sqlExecer, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := db.ExecContext(t.Context(), statement)
		require.NoError(t, err, statement)
	}
}

// testRefusal checks that every way to wait reports cause, and that a lease client's waiters continue once the server accepts writes.
func testRefusal(t *testing.T, backend, cause string, repair func()) {
	t.Helper()
	requireFailure(t, backend, "hold c -- true", cmdutil.ExitUnavailable, cause)
	backend = withLeases(backend)
	waiters := []loggedProcess{startLogged(t, backend, "hold", "-q", "a", "--", "true"), startLogged(t, backend, "elect", "b", "--", "true")}
	code, stderr := runSubprocess(t, backend, "hold", "--try", "c", "--", "true")
	require.Equal(t, cmdutil.ExitUnavailable, code, stderr)
	require.Regexp(t, `^lockctl: lock "c": .*`+cause+`.*\n$`, stderr)
	code, stderr = runSubprocess(t, backend, "hold", "--timeout", "2s", "c", "--", "true")
	require.Equal(t, cmdutil.ExitUnavailable, code, stderr)
	require.Regexp(t, `timed out after 2s because the backend is unavailable: .*`+cause, stderr)
	for _, w := range waiters {
		w.awaitOutput(t, cause)
	}
	repair()
	for _, w := range waiters {
		w.requireExit(t, cmdutil.ExitOK)
		require.Equal(t, 1, strings.Count(w.output(), cause), w.output())
		require.Contains(t, w.output(), "available again")
	}
}

// testBlockedRenewals blocks writes while a command runs. Terminating the command unblocks them, as with a dump.
func testBlockedRenewals(t *testing.T, backend string, db *sql.DB, block, unblock []string, remedy string) {
	t.Helper()
	p := startLogged(t, backend, "hold", "--ttl", "6s", "backup", "--", "sh", "-c", "echo started; exec sleep 600")
	p.awaitOutput(t, "started")
	conn, err := db.Conn(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	execSQL(t, conn, block...)
	p.awaitOutput(t, "SIGTERM")
	execSQL(t, conn, unblock...)
	p.requireExit(t, cmdutil.ExitLost)
	require.Regexp(t, `lock "backup".*was blocked.*`+remedy+`.*; the command was terminated`, p.output())
}

func TestRedisRefusesWrites(t *testing.T) {
	t.Parallel()
	master, replica := redisserver.Start(t), redisserver.Start(t)
	host, port, err := net.SplitHostPort(master.Addr())
	require.NoError(t, err)
	client := replica.Client(t)
	require.NoError(t, client.Do(t.Context(), "REPLICAOF", host, port).Err())
	testRefusal(t, "redis://"+replica.Addr(), "read-only replica", func() {
		require.NoError(t, client.Do(t.Context(), "REPLICAOF", "NO", "ONE").Err())
	})
}

func TestPostgresRefusesWrites(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := pgserver.Start(t)
	backend := server.Database(t)
	db := openSQL(t, "pgx", backend)
	mustRun(t, backend, "hold", "first", "--", "true")
	testBlockedRenewals(t, backend, db, []string{"BEGIN", "LOCK TABLE distributed_locks"}, []string{"ROLLBACK"}, "another database")

	var name string
	require.NoError(t, db.QueryRow("SELECT current_database()").Scan(&name))
	admin := openSQL(t, "pgx", server.Database(t))
	execSQL(t, admin, "ALTER DATABASE "+name+" SET default_transaction_read_only = on")
	testRefusal(t, backend, "the database is read-only", func() { execSQL(t, admin, "ALTER DATABASE "+name+" RESET ALL") })
}

func TestMySQLRefusesWrites(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := mariaserver.Start(t)
	name := server.Database(t)
	server.Exec(t, "CREATE USER ann", "GRANT ALL ON "+name+".* TO ann") // root is exempt from read_only
	backend, db := "mysql://ann@"+server.Addr()+"/"+name, openSQL(t, "mysql", "root@tcp("+server.Addr()+")/"+name)
	mustRun(t, backend, "hold", "first", "--", "true")
	testBlockedRenewals(t, backend, db, []string{"LOCK TABLES distributed_locks READ"}, []string{"UNLOCK TABLES"}, "--single-transaction")

	execSQL(t, db, "SET GLOBAL read_only = ON")
	testRefusal(t, backend, "the database is read-only", func() { execSQL(t, db, "SET GLOBAL read_only = OFF") })
}

func TestSQLiteWriterBlocksRenewals(t *testing.T) {
	tier.RealTime(t)
	tier.Long(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "locks.db")
	db := openSQL(t, "sqlite", "file:"+file+"?_pragma=busy_timeout(30000)")
	testBlockedRenewals(t, "sqlite:"+file, db, []string{"BEGIN IMMEDIATE"}, []string{"ROLLBACK"}, "separate file")
}

// TestEtcdOutOfSpace checks that commands fail instead of waiting, because only an operator can disarm the alarm.
func TestEtcdOutOfSpace(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	status, err := client.Status(t.Context(), server.Addr())
	require.NoError(t, err)
	_, err = pb.NewMaintenanceClient(client.ActiveConnection()).Alarm(t.Context(),
		&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: status.Header.MemberId, Alarm: pb.AlarmType_NOSPACE})
	require.NoError(t, err)
	const cause = "etcdctl alarm disarm"
	for _, command := range []string{"hold x -- true", "elect x -- true", "queue take x -- true", "queue put x y", "group join x -- true"} {
		p := startLogged(t, "etcd://"+server.Addr(), strings.Fields(command)...)
		p.requireExit(t, cmdutil.ExitUnavailable)
		require.Equal(t, 1, strings.Count(p.output(), cause), p.output())
	}
	startLogged(t, "etcd://"+server.Addr(), "job", "x", "--every", "1h", "--", "true").awaitOutput(t, cause)
}
