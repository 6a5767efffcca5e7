package cli

import (
	"context"
	"database/sql"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/checkup/scratch"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// An emptyBackend has never been used.
type emptyBackend struct {
	url     string
	missing string     // a URL whose database or directory does not exist, if the store has a lock table or file
	hasNote bool       // lockctl reports that the table does not exist yet
	stored  func() int // counts the rows, items, keys and leases
}

func countRows(t *testing.T, db *sql.DB) func() int {
	return func() (n int) {
		require.NoError(t, db.QueryRow("SELECT count(*) FROM distributed_locks").Scan(&n))
		return n
	}
}

func countKeys(t *testing.T, servers ...*redisserver.Server) func() int {
	return func() (n int) {
		for _, server := range servers {
			keys, err := server.Client(t).DBSize(t.Context()).Result()
			require.NoError(t, err)
			n += int(keys)
		}
		return n
	}
}

var emptyBackends = map[string]func(t *testing.T) emptyBackend{
	"SQLite": func(t *testing.T) emptyBackend {
		file := filepath.Join(t.TempDir(), "locks.db")
		db := openSQL(t, "sqlite", "file:"+file+"?_pragma=busy_timeout(30000)")
		return emptyBackend{"sqlite:" + file, "sqlite:" + file + ".d/locks.db", true, countRows(t, db)}
	},
	"SQLiteWithOtherTables": func(t *testing.T) emptyBackend {
		file := filepath.Join(t.TempDir(), "app.db")
		db := openSQL(t, "sqlite", "file:"+file+"?_pragma=busy_timeout(30000)")
		execSQL(t, db, "CREATE TABLE orders (id INTEGER)")
		return emptyBackend{"sqlite:" + file, "", true, countRows(t, db)}
	},
	"PostgreSQL": func(t *testing.T) emptyBackend {
		server := pgserver.Start(t)
		url := server.Database(t)
		return emptyBackend{url, strings.Replace(url, server.Addr()+"/", server.Addr()+"/typo", 1), true, countRows(t, openSQL(t, "pgx", url))}
	},
	"MySQL": func(t *testing.T) emptyBackend {
		server := mariaserver.Start(t)
		name := server.Database(t)
		url := "mysql://root@" + server.Addr() + "/" + name
		return emptyBackend{url, url + "typo", true, countRows(t, openSQL(t, "mysql", "root@tcp("+server.Addr()+")/"+name))}
	},
	"DynamoDB": func(t *testing.T) emptyBackend {
		endpoint := "http://" + dynaserver.Start(t).Addr()
		client := dynamodb.New(dynamodb.Options{Region: "us-east-1", BaseEndpoint: &endpoint, HTTPClient: noKeepAlive, Credentials: testCredentials})
		return emptyBackend{"dynamodb://us-east-1/locks?endpoint=" + endpoint, "", true, func() int {
			out, err := client.Scan(t.Context(), &dynamodb.ScanInput{TableName: aws.String("locks")})
			require.NoError(t, err)
			return len(out.Items)
		}}
	},
	"Redis": func(t *testing.T) emptyBackend {
		server := redisserver.Start(t) // with the key patterns that the documentation recommends
		require.NoError(t, server.Client(t).Do(t.Context(), "ACL", "SETUSER", "ann", "on", ">pw", "~locks:*", "~{*}lockctl:note:locks:*", "~{*}lockctl:token", "&*", "+@all").Err())
		return emptyBackend{url: "redis://ann:pw@" + server.Addr() + "?prefix=locks:", stored: countKeys(t, server)}
	},
	"Redlock": func(t *testing.T) emptyBackend {
		a, b, c := redisserver.Start(t), redisserver.Start(t), redisserver.Start(t)
		return emptyBackend{url: "redlock://" + a.Addr() + "," + b.Addr() + "," + c.Addr(), stored: countKeys(t, a, b, c)}
	},
	"etcd": func(t *testing.T) emptyBackend {
		server := etcdtest.Start(t)
		client := server.Client(t)
		return emptyBackend{url: "etcd://" + server.Addr(), stored: func() int {
			keys, err := client.Get(t.Context(), "", clientv3.WithPrefix())
			require.NoError(t, err)
			leases, err := client.Leases(t.Context())
			require.NoError(t, err)
			// "release --id" records the ID, because a waiter whose session has expired leaves no trace.
			canceled, err := client.Get(t.Context(), "/lockctl/canceled/", clientv3.WithPrefix())
			require.NoError(t, err)
			return len(keys.Kvs) - len(canceled.Kvs) + len(leases.Leases)
		}}
	},
}

var (
	noKeepAlive     = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	testCredentials = aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"}, nil
	})
)

// TestEmptyBackend checks that reading commands work before the first lock, and that "backends" stores nothing.
func TestEmptyBackend(t *testing.T) {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	} {
		t.Setenv(name, value)
	}
	for name, start := range emptyBackends {
		t.Run(name, func(t *testing.T) {
			b := start(t)
			if name != "DynamoDB" && name != "Redlock" && name != "etcd" { // database/upgrade.txtar covers the full client
				b.url = withLeases(b.url)
			}
			for _, command := range []string{"ls", "show x", "history", "stats", "ls"} {
				code, stdout, stderr := run(t, []string{"LOCKCTL_BACKEND=" + b.url}, strings.Fields(command)...)
				require.Equal(t, cmdutil.ExitOK, code, "%s: %s", command, stderr)
				require.Equal(t, b.hasNote, strings.Contains(stderr, "no lock table"), "%s: %s", command, stderr)
				require.Equal(t, strings.HasPrefix(b.url, "sqlite:"), strings.Contains(stderr, "database file"), "%s: %s", command, stderr)
				require.True(t, command != "ls" || stdout == "", stdout)
			}
			code, _, stderr := run(t, []string{"LOCKCTL_BACKEND=" + b.url}, "problems")
			require.Equal(t, b.hasNote, code != cmdutil.ExitOK, "a monitoring check must notice a missing table: %s", stderr)
			code, _, stderr = run(t, []string{"LOCKCTL_BACKEND=" + b.url}, "release", "x", "--id", "7")
			require.Equal(t, name == "DynamoDB", strings.Contains(stderr, "does not support acquire"), stderr)
			require.Equal(t, name != "DynamoDB", code == cmdutil.ExitOK, "a cleanup step must succeed: %s", stderr)
			if b.missing != "" {
				code, _, stderr := run(t, []string{"LOCKCTL_BACKEND=" + b.missing}, "ls")
				require.NotEqual(t, cmdutil.ExitOK, code, stderr)
			}
			watch := startLogged(t, b.url, "watch")
			if b.hasNote {
				watch.awaitOutput(t, "exists yet")
			}
			for range 2 {
				mustRun(t, b.url, "backends", "--cycles", "2")
			}
			testwait.Eventually(t, "the backend to be empty", func() bool { return b.stored() == 0 })
			startLogged(t, b.url, "hold", "first/lock")
			watch.awaitOutput(t, "first/lock")
			require.NotContains(t, watch.output(), "unreachable")
		})
	}
}

// TestBackendsWithoutDeletePrivilege checks that repeated measurements share one row, and never remove a held lock.
func TestBackendsWithoutDeletePrivilege(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "locks.db")
	url, db := withLeases("sqlite:"+file), openSQL(t, "sqlite", "file:"+file+"?_pragma=busy_timeout(30000)")
	mustRun(t, url, "hold", "x", "--", "true")
	execSQL(t, db, "CREATE TRIGGER keep BEFORE DELETE ON distributed_locks BEGIN SELECT RAISE(ABORT, 'denied'); END")
	for range 2 {
		code, stderr := runSubprocess(t, url, "backends", "--cycles", "1")
		require.Equal(t, cmdutil.ExitOK, code, stderr)
		require.Contains(t, stderr, "remains in the store")
	}
	require.Equal(t, 2, countRows(t, db)())

	execSQL(t, db, "DROP TRIGGER keep")
	mustRun(t, url, "hold", scratch.Shared, "--", "lockctl", "backends", "--cycles", "1")
	require.Equal(t, 1, countRows(t, db)(), "the row of an ordinary lock keeps its fencing token")
}
