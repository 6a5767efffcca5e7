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

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
)

// leases are the scripts for a store of leases. How locks behave in each store is what leasetest
// finds out: the quick tests show that lockctl reaches it.
func leases() []string {
	return soak.Or([]string{"leases/backends"}, []string{"core/hold", "core/names", "leases/*"})
}

func TestSQLite(t *testing.T) {
	t.Parallel()
	s := scriptService{fixed: func(dir, _ string) string {
		return "sqlite:" + filepath.Join(dir, "locks.db") + "?ttl=15s"
	}}
	runScripts(t, s, "core/hold", "core/names", "leases/*")
}

// oddPassword has what means something in a URL, or in a shell.
const oddPassword = `s3cret@:/?#%41&+ "ü$`

// testPasswords has a user named ann, whose password is the odd one: in the URL, wrong, and missing.
func testPasswords(t *testing.T, backend string) {
	t.Helper()
	u, err := url.Parse(backend)
	require.NoError(t, err)
	as := func(user *url.Userinfo, args ...string) (int, string) {
		u.User = user
		return runAlone(t, u.String(), args...)
	}
	code, errs := as(url.UserPassword("ann", oddPassword), "hold", "x", "--", "sh", "-c", "! env | grep -v ^LOCKCTL_BACKEND= | grep s3cret")
	require.Equal(t, cmdutil.ExitOK, code, errs)
	code, errs = as(url.UserPassword("ann", "s3cret"), "ls")
	require.Equal(t, cmdutil.ExitDenied, code)
	require.Regexp(t, `^lockctl: \S+ at 127.0.0.1:\d+: access denied: wrong password for user "ann", or the user does not exist\n$`, errs)
	if u.Scheme == "redis" { // which takes who gives no password for somebody else
		return
	}
	code, errs = as(url.User("ann"), "ls")
	require.Equal(t, cmdutil.ExitDenied, code)
	require.Regexp(t, `^lockctl: \S+ at 127.0.0.1:\d+: access denied: user "ann" requires a password.*: set LOCKCTL_PASSWORD or add password-file=PATH to the URL\n$`, errs)
}

func TestPostgres(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	database := server.Database(t)
	db, err := sql.Open("pgx", database)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.Exec("CREATE ROLE " + pgserver.WithPassword + "; CREATE ROLE ann SUPERUSER LOGIN PASSWORD '" + oddPassword + "' IN ROLE " + pgserver.WithPassword)
	require.NoError(t, err)
	testPasswords(t, database)
	s := scriptService{addr: server.Addr(), fixed: func(_, addr string) string {
		return strings.Replace(server.Database(t), server.Addr(), addr, 1) + "&ttl=15s"
	}}
	runScripts(t, s, append(leases(), "tables/*")...)
}

func TestMySQL(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	database := server.Addr() + "/" + server.Database(t)
	db, err := sql.Open("mysql", "root@tcp("+strings.Replace(database, "/", ")/", 1))
	require.NoError(t, err)
	defer db.Close()
	for _, statement := range []string{"CREATE USER ann IDENTIFIED BY '" + oddPassword + "'", "GRANT ALL ON *.* TO ann"} {
		_, err := db.Exec(statement)
		require.NoError(t, err)
	}
	testPasswords(t, "mysql://"+database)
	s := scriptService{addr: server.Addr(), fixed: func(_, addr string) string {
		return "mysql://root@" + addr + "/" + server.Database(t) + "?ttl=15s"
	}}
	runScripts(t, s, append(leases(), "tables/*")...)
}

func TestDynamoDB(t *testing.T) {
	t.Parallel()
	server := dynaserver.Start(t)
	s := scriptService{
		addr: server.Addr(),
		fixed: func(dir, addr string) string { // each script has a table of its own
			return "dynamodb://us-east-1/" + filepath.Base(dir) + "?ttl=15s&endpoint=http://" + addr
		},
		env: map[string]string{ // dynalite takes any credentials
			"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
		},
	}
	runScripts(t, s, append(leases(), "tables/*")...)
}

func TestRedis(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	require.NoError(t, server.Client(t).Do(t.Context(), "ACL", "SETUSER", "ann", "on", ">"+oddPassword, "~*", "&*", "+@all").Err())
	testPasswords(t, "redis://"+server.Addr()+"/15")
	var mu sync.Mutex
	databases := map[string]int{} // each script has its own
	s := scriptService{addr: server.Addr(), fixed: func(dir, addr string) string {
		mu.Lock()
		defer mu.Unlock()
		if _, ok := databases[dir]; !ok {
			databases[dir] = len(databases)
		}
		return fmt.Sprintf("redis://%s/%d?ttl=15s", addr, databases[dir])
	}}
	runScripts(t, s, leases()...)
}

// TestRedisThatEvicts has a server that can remove locks that are held: lockctl says so, and goes on.
func TestRedisThatEvicts(t *testing.T) {
	t.Parallel()
	url := "redis://" + redisserver.Start(t, "--maxmemory-policy", "allkeys-lru").Addr()
	code, stderr := runAlone(t, url, "hold", "job", "--", "true")
	require.Equal(t, cmdutil.ExitOK, code)
	require.Contains(t, stderr, "lockctl: "+url+": the server can evict held locks when it runs out of memory")
}

func TestRedlock(t *testing.T) {
	t.Parallel()
	var addrs []string
	for range 3 {
		addrs = append(addrs, redisserver.Start(t).Addr())
	}
	s := scriptService{addr: addrs[0], fixed: func(_, _ string) string { return "redlock://" + strings.Join(addrs, ",") + "?ttl=10s" }}
	runScripts(t, s, "redlock/*")
}
