package cli

import (
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
)

// leaseScripts returns the scripts for a lease store. The short run checks only that lockctl can use the store, because
// package leasetest covers the behavior of its locks.
func leaseScripts() []string {
	return soak.Or([]string{"leases/backends"}, []string{"core/hold", "core/names", "leases/*"})
}

func TestSQLite(t *testing.T) {
	t.Parallel()
	s := scriptBackend{customURL: func(dir, _ string) string {
		return "sqlite:" + filepath.Join(dir, "locks.db") + "?leases=true"
	}}
	runScripts(t, s, "core/hold", "core/names", "core/health", "detached/pipelines", "leases/*")
}

// specialPassword contains characters that are special in URLs and shells.
const specialPassword = `s3cret@:/?#%41&+ "ü$`

// testPasswords connects with a correct, a wrong and a missing password. User ann must exist with specialPassword.
func testPasswords(t *testing.T, backend string) {
	t.Helper()
	u, err := url.Parse(backend)
	require.NoError(t, err)
	as := func(user *url.Userinfo, args ...string) (int, string) {
		u.User = user
		return runSubprocess(t, u.String(), args...)
	}
	code, stderr := as(url.UserPassword("ann", specialPassword), "hold", "x", "--", "sh", "-c", "! env | grep -v ^LOCKCTL_BACKEND= | grep s3cret")
	require.Equal(t, cmdutil.ExitOK, code, stderr)
	code, stderr = as(url.UserPassword("ann", "s3cret"), "ls")
	require.Equal(t, cmdutil.ExitDenied, code)
	require.Regexp(t, `^lockctl: \S+ at 127.0.0.1:\d+: access denied: wrong password for user "ann", or the user does not exist(; if the account requires TLS.*)?\n$`, stderr)
	if u.Scheme == "redis" { // without a password, Redis uses the default user
		return
	}
	code, stderr = as(url.User("ann"), "ls")
	require.Equal(t, cmdutil.ExitDenied, code)
	require.Regexp(t, `^lockctl: \S+ at 127.0.0.1:\d+: access denied: user "ann" requires a password.*: set LOCKCTL_PASSWORD or add password-file=PATH to the URL(; if the account requires TLS.*)?\n$`, stderr)
	u.RawQuery = strings.TrimPrefix(u.RawQuery+"&password-file=/dev/null", "&")
	code, stderr = as(url.User("ann"), "ls")
	require.Equal(t, cmdutil.ExitDenied, code)
	require.Contains(t, stderr, `the password file "/dev/null" is empty`)
}

func TestPostgres(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	database := server.Database(t)
	db, err := sql.Open("pgx", database)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.Exec("CREATE ROLE " + pgserver.PasswordRole + "; CREATE ROLE ann SUPERUSER LOGIN PASSWORD '" + specialPassword + "' IN ROLE " + pgserver.PasswordRole)
	require.NoError(t, err)
	testPasswords(t, database)
	s := scriptBackend{addr: server.Addr(), customURL: func(_, addr string) string {
		return strings.Replace(server.Database(t), server.Addr(), addr, 1) + "&leases=true"
	}}
	runScripts(t, s, append(leaseScripts(), "tables/*")...)
}

func TestMySQL(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	database := server.Addr() + "/" + server.Database(t)
	db, err := sql.Open("mysql", "root@tcp("+strings.Replace(database, "/", ")/", 1))
	require.NoError(t, err)
	defer db.Close()
	for _, statement := range []string{"CREATE USER ann IDENTIFIED BY '" + specialPassword + "'", "GRANT ALL ON *.* TO ann"} {
		_, err := db.Exec(statement)
		require.NoError(t, err)
	}
	testPasswords(t, "mysql://"+database)
	s := scriptBackend{addr: server.Addr(), customURL: func(_, addr string) string {
		return "mysql://root@" + addr + "/" + server.Database(t) + "?leases=true"
	}}
	runScripts(t, s, append(leaseScripts(), "tables/*")...)
}

func TestDynamoDB(t *testing.T) {
	t.Parallel()
	server := dynaserver.Start(t)
	s := scriptBackend{
		addr: server.Addr(),
		customURL: func(dir, addr string) string { // each script has its own table
			return "dynamodb://us-east-1/" + filepath.Base(dir) + "?endpoint=http://" + addr
		},
		env: map[string]string{ // dynalite accepts any credentials
			"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
		},
	}
	runScripts(t, s, append(leaseScripts(), "tables/*")...)
}

func TestRedis(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	require.NoError(t, server.Client(t).Do(t.Context(), "ACL", "SETUSER", "ann", "on", ">"+specialPassword, "~*", "&*", "+@all").Err())
	testPasswords(t, "redis://"+server.Addr()+"/15")
	var mu sync.Mutex
	databases := map[string]int{} // each script has its own database
	s := scriptBackend{addr: server.Addr(), customURL: func(dir, addr string) string {
		mu.Lock()
		defer mu.Unlock()
		if _, ok := databases[dir]; !ok {
			databases[dir] = len(databases)
		}
		return fmt.Sprintf("redis://%s/%d?leases=true", addr, databases[dir])
	}}
	runScripts(t, s, leaseScripts()...)
}

func TestRedisThatCanLoseLocks(t *testing.T) {
	t.Parallel()
	evicting := "redis://" + redisserver.Start(t, "--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru").Addr()
	for _, command := range []string{"hold job -- true", "elect job -- true", "queue put mail hello", "set config 1"} {
		requireFailure(t, evicting, command, cmdutil.ExitUsage, `^lockctl: .*can evict held locks.*accept=eviction in the URL\n$`)
		mustOutput(t, evicting+"?accept=eviction&prefix=other:", command)
	}
	mustOutput(t, evicting, "limit set api --rate 10/s")
	mustOutput(t, evicting, "limit run api -- true")

	started := "redis://" + redisserver.StartEphemeral(t).Addr()
	requireFailure(t, started, "hold job --try -- true", cmdutil.ExitNotAcquired, "has just started without an append-only file")
	requireFailure(t, started, "hold job --ttl 1m -- true", cmdutil.ExitUsage, "set appendonly yes")
}

func TestRedlock(t *testing.T) {
	t.Parallel()
	var addrs []string
	for range 3 {
		addrs = append(addrs, redisserver.Start(t).Addr())
	}
	s := scriptBackend{addr: addrs[0], customURL: func(_, _ string) string { return "redlock://" + strings.Join(addrs, ",") }}
	runScripts(t, s, "redlock/*", "detached/pipelines")
}
