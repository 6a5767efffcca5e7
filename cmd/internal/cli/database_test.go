package cli

import (
	"bytes"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// databaseBackends start the stores that have both a lease client and a full client.
var databaseBackends = map[string]func(t *testing.T) scriptBackend{
	"PostgreSQL": func(t *testing.T) scriptBackend {
		server := pgserver.Start(t)
		url := server.Database(t)
		return scriptBackend{addr: server.Addr(), rootURL: func(_, addr, root string) string {
			return strings.Replace(url, server.Addr(), addr, 1) + "&table=" + root
		}}
	},
	"SQLite": func(*testing.T) scriptBackend {
		return scriptBackend{rootURL: func(dir, _, root string) string { return "sqlite:" + filepath.Join(dir, "locks.db") + "?table=" + root }}
	},
	"Redis": func(t *testing.T) scriptBackend {
		return scriptBackend{addr: redisserver.Start(t).Addr(), rootURL: func(_, addr, root string) string {
			return "redis://" + addr + "?prefix=" + root + ":"
		}}
	},
	"MySQL": func(t *testing.T) scriptBackend {
		server := mariaserver.Start(t)
		name := server.Database(t)
		return scriptBackend{addr: server.Addr(), rootURL: func(_, addr, root string) string {
			return "mysql://root@" + addr + "/" + name + "?table=" + root
		}}
	},
}

// recipeScripts returns the core scripts for a database. The short run covers the main recipes, because package txtest
// covers their behavior. The other core scripts expire sessions, plant entries or use --path.
func recipeScripts() (scripts []string) {
	for _, name := range strings.Fields(soak.Or("job kinds register shared drain why health", "health why freeze freeze_rules job_operate ask barrier break contend drain group hold interrupt "+
		"job killed kinds latch limit names pause processes queue queue_limit register rm semaphore several shared view watch")) {
		scripts = append(scripts, "core/"+name)
	}
	return append(scripts, "detached/pipelines", "detached/ids")
}

func TestRecipesOnDatabases(t *testing.T) {
	t.Parallel()
	for name, start := range databaseBackends {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runScripts(t, start(t), append(recipeScripts(), "database/*")...)
		})
	}
}

// requireFailure runs lockctl, and checks its exit code and message.
func requireFailure(t *testing.T, backend, command string, code int, message string) {
	t.Helper()
	got, stderr := runSubprocess(t, backend, strings.Fields(command)...)
	require.Equal(t, code, got, "%s: %s", command, stderr)
	require.Regexp(t, message, stderr, command)
}

func mustOutput(t *testing.T, backend, command string) string {
	t.Helper()
	code, stdout, stderr := run(t, []string{"LOCKCTL_BACKEND=" + backend}, strings.Fields(command)...)
	require.Equal(t, cmdutil.ExitOK, code, "%s: %s", command, stderr)
	return stdout
}

// testLeaseRights checks that a user who can write only the leases is refused, unless its URL selects the lease client, whose
// locks exclude those of admin.
func testLeaseRights(t *testing.T, admin, restricted string) {
	t.Helper()
	const hold = "hold x --try -- true"
	requireFailure(t, restricted, hold, cmdutil.ExitDenied, `^[^\n]*denied[^\n]*\n$`)
	restricted = withLeases(restricted)
	requireFailure(t, restricted, "elect leaders -- true", cmdutil.ExitOK, "^$")
	for holder, other := range map[string]string{admin: restricted, restricted: admin} {
		p := startLogged(t, holder, "hold", "x")
		p.awaitOutput(t, "holding lock")
		requireFailure(t, other, hold, cmdutil.ExitNotAcquired, "is held by")
		require.Contains(t, mustOutput(t, restricted, "show x"), "x is held")
		require.NoError(t, p.cmd.Process.Signal(syscall.SIGTERM))
		p.requireExit(t, cmdutil.ExitOK)
	}
	p := startLogged(t, restricted, "hold", "--ttl", "4s", "x")
	p.awaitOutput(t, "holding lock")
	mustOutput(t, restricted, "break x --yes --reason stuck")
	p.requireExit(t, cmdutil.ExitLost)
	requireFailure(t, restricted, "set config 1", cmdutil.ExitUsage, "remove that parameter")
}

func TestRestrictedRoleOnPostgres(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := pgserver.Start(t)
	admin := server.Database(t)
	db, restricted := openSQL(t, "pgx", admin), admin+"&user=ann"
	mustRun(t, withLeases(admin), "hold", "first", "--", "true")
	execSQL(t, db, "CREATE ROLE ann LOGIN", "REVOKE CREATE ON SCHEMA public FROM PUBLIC", "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO ann")
	requireFailure(t, restricted, "hold x -- true", cmdutil.ExitDenied, `run the SQL that "lockctl schema" prints.*add leases=true`)
	testLeaseRights(t, withLeases(admin), restricted) // admin must not create the tables yet

	execSQL(t, db, "REVOKE ALL ON distributed_locks FROM ann") // or the new tables would inherit the grants
	execSQL(t, db, mustOutput(t, restricted, "schema"), "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO ann")
	testLeaseRights(t, admin, restricted)
	requireFailure(t, restricted, "why x", cmdutil.ExitDenied, "grant the privileges.*add leases=true")

	execSQL(t, db, "GRANT SELECT ON ALL TABLES IN SCHEMA public TO ann")
	mustOutput(t, admin, "set config 7")
	require.Equal(t, "7\n", mustOutput(t, restricted, "get config"))
	require.Contains(t, mustOutput(t, restricted, "ls"), "config")
	testLeaseRights(t, admin, restricted)

	execSQL(t, db, "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO ann", "GRANT USAGE, UPDATE ON ALL SEQUENCES IN SCHEMA public TO ann")
	mustOutput(t, restricted, "set config 8")
	mustRun(t, restricted, "hold", "x", "--shared", "--", "true")
}

func TestCommandsLogInOnce(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"PostgreSQL", "MySQL"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			s := databaseBackends[store](t)
			logins := func(command string, code int, edit ...string) int {
				link, err := faultlink.New(s.addr)
				require.NoError(t, err)
				defer link.Close()
				var connections sync.Map
				link.Observe(func(conn int, _ faultlink.Direction, _ []byte) { connections.Store(conn, true) })
				url := strings.NewReplacer(edit...).Replace(s.rootURL("", link.Addr(), "locks"))
				got, stderr := runSubprocess(t, url, strings.Fields(command)...)
				require.Equal(t, code, got, stderr)
				return len(maps.Collect(connections.Range))
			}
			const hold = "hold x -- true"
			require.Equal(t, 1, logins(hold, cmdutil.ExitDenied, "root@", "nobody:wrong@", "&table", "&user=nobody&table"), "denied")
			mustOutput(t, s.rootURL("", s.addr, "locks"), "set config 1")
			// One write in 32 also prunes the change log, which can take a second connection.
			var counts []int
			for range 5 {
				counts = append(counts, logins(hold, cmdutil.ExitOK))
			}
			require.Equal(t, 1, slices.Min(counts), "with all tables: %v", counts)
		})
	}
}

func TestReservedTableName(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"PostgreSQL", "MySQL", "SQLite"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			s := databaseBackends[store](t)
			for _, command := range []string{"hold x -- true", "set config 1"} {
				requireFailure(t, s.rootURL(t.TempDir(), s.addr, "order"), command, cmdutil.ExitUsage, `"order" is a reserved word`)
			}
		})
	}
}

func TestLimitRunReportsOutage(t *testing.T) {
	t.Parallel()
	s := databaseBackends["Redis"](t)
	link, err := faultlink.New(s.addr)
	require.NoError(t, err)
	defer link.Close()
	url := s.rootURL("", link.Addr(), "locks")
	mustOutput(t, url, "limit take mail --rate 1/3s --burst 1")
	var once sync.Once
	reading := make(chan struct{})
	link.Observe(func(_ int, _ faultlink.Direction, data []byte) {
		if bytes.Contains(data, []byte("rate mail")) {
			once.Do(func() { close(reading) })
		}
	})
	p := startLogged(t, url, "limit", "run", "mail", "--", "true")
	<-reading
	link.Refuse()
	p.awaitOutput(t, `limiter "mail": the backend is unavailable, retrying`)
	link.Resume()
	p.awaitOutput(t, "the backend is available again")
	p.requireExit(t, cmdutil.ExitOK)
}

// TestSchemaFollowsPostgresURL checks that the script creates the tables where the same URL looks for them.
func TestSchemaFollowsPostgresURL(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	for _, params := range []string{"&table=web.locks", "&schema=web", "&schema=web&pgbouncer=true", "&currentSchema=web&table=locks"} {
		url := server.Database(t)
		db := openSQL(t, "pgx", url)
		execSQL(t, db, "CREATE SCHEMA web", mustOutput(t, url+params, "schema"))
		code, _, stderr := run(t, []string{"LOCKCTL_BACKEND=" + url + params}, "queue", "ls", "mails")
		require.Equal(t, cmdutil.ExitOK, code, stderr)
		require.NotContains(t, stderr, "do not exist yet", params)
	}
}

// TestPasswordFromPipe checks that a command that dials twice gets a password that can be read only once.
func TestPasswordFromPipe(t *testing.T) {
	t.Parallel()
	url := pgserver.Start(t).Database(t)
	execSQL(t, openSQL(t, "pgx", url), "CREATE ROLE "+pgserver.PasswordRole, "CREATE ROLE ann SUPERUSER LOGIN PASSWORD 's3cret' IN ROLE "+pgserver.PasswordRole)
	for params, want := range map[string]string{"&leases=true": "unordered", "": "FIFO"} {
		cmd := lockctlCommand(t, url+params+"&user=ann&password-file=/dev/stdin", "backends", "--cycles", "1")
		cmd.Stdin = strings.NewReader("s3cret\n")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, string(out))
		require.Contains(t, string(out), want)
	}
}

// TestReadersCreateNoSQLiteFile checks that reading a recipe leaves no file, and that the schema makes the file usable.
func TestReadersCreateNoSQLiteFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "locks.db")
	requireFailure(t, "sqlite:"+file, "get config", cmdutil.ExitNotAcquired, "do not exist yet")
	requireFailure(t, "sqlite:"+file+".d/locks.db", "get config", cmdutil.ExitUnavailable, "locks.db.d")
	require.NoFileExists(t, file)
	execSQL(t, openSQL(t, "sqlite", "file:"+file), mustOutput(t, "sqlite:"+file, "schema"))
	requireFailure(t, "sqlite:"+file, "get config", cmdutil.ExitNotAcquired, `^lockctl: register "config" has no value\n$`)
}

func TestRestrictedUserOnRedis(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := redisserver.Start(t)
	setUser := func(rules ...any) {
		require.NoError(t, server.Client(t).Do(t.Context(), append([]any{"ACL", "SETUSER", "ann"}, rules...)...).Err())
	}
	setUser("on", ">pw", "~locks:*", "~{*}lockctl:note:locks:*", "~{*}lockctl:token", "&*", "+@all")
	admin, restricted := "redis://"+server.Addr()+"?prefix=locks:", "redis://ann:pw@"+server.Addr()+"?prefix=locks:"
	testLeaseRights(t, admin, restricted)

	mustOutput(t, admin, "set config 7")
	requireFailure(t, restricted, "get config", cmdutil.ExitDenied, "ACL rules.*add leases=true")
	testLeaseRights(t, admin, restricted)

	setUser("%R~*")
	testLeaseRights(t, admin, restricted)
}

func TestRestrictedUserOnMySQL(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	name := server.Database(t)
	admin, restricted := "mysql://root@"+server.Addr()+"/"+name, "mysql://ann@"+server.Addr()+"/"+name
	mustRun(t, withLeases(admin), "hold", "first", "--", "true")
	server.Exec(t, "CREATE USER ann", "GRANT SELECT, INSERT, UPDATE ON "+name+".distributed_locks TO ann")
	requireFailure(t, restricted, "hold x -- true", cmdutil.ExitDenied, `"lockctl schema".*add leases=true`)
	require.Contains(t, mustOutput(t, restricted, "schema"), "CREATE TABLE IF NOT EXISTS distributed_locks_entries")

	server.Exec(t, "REVOKE ALL ON "+name+".distributed_locks FROM ann") // or the new tables would inherit the grants
	mustOutput(t, admin, "set config 7")
	server.Exec(t, "GRANT SELECT, INSERT, UPDATE ON "+name+".distributed_locks TO ann")
	requireFailure(t, restricted, "get config", cmdutil.ExitDenied, "denied")
	testLeaseRights(t, admin, restricted)

	server.Exec(t, "GRANT SELECT, EXECUTE ON "+name+".* TO ann")
	require.Equal(t, "7\n", mustOutput(t, restricted, "get config"))
	testLeaseRights(t, admin, restricted)
}

// withLeases returns a URL that selects the lease client.
func withLeases(url string) string {
	if strings.Contains(url, "?") {
		return url + "&leases=true"
	}
	return url + "?leases=true"
}

func TestInMemoryDatabaseIsRefused(t *testing.T) {
	t.Parallel()
	requireFailure(t, "sqlite::memory:", "hold x -- true", cmdutil.ExitUsage, "^lockctl: .*name a file, as in sqlite:locks.db\n$")
}
