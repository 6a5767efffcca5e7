package compat_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/dynamodb"
	_ "github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
	_ "github.com/lockctl/lockctl/zk"
)

// A backendFactory returns the URL of an unused backend.
type backendFactory func(t *testing.T) string

// A store is a system that releases have stored data in.
type store struct {
	name string
	// The first versions with a lease client, a full client and detached holds.
	leases, recipes, detached string
	start                     func(t *testing.T) backendFactory
}

func (s store) isSQL() bool {
	return s.name == "PostgreSQL" || s.name == "MariaDB" || s.name == "SQLite"
}

func (s store) isFenced() bool { return s.name != "Redlock" }

var stores = []store{
	{"etcd", never, "v0.0.1", "v0.0.3", func(t *testing.T) backendFactory { return roots("etcd://" + etcdtest.Start(t).Addr()) }},
	{"ZooKeeper", never, "v0.0.1", "v0.1.0", func(t *testing.T) backendFactory { return roots("zk://" + zkserver.Start(t, 1).Addrs()[0]) }},
	{"PostgreSQL", "v0.0.1", "v0.0.3", "v0.0.3", startPostgres},
	{"MariaDB", "v0.0.1", "v0.0.3", "v0.0.3", func(t *testing.T) backendFactory {
		s := mariaserver.Start(t)
		return func(t *testing.T) string { return "mysql://root@" + s.Addr() + "/" + s.Database(t) }
	}},
	{"SQLite", "v0.0.1", "v0.0.3", "v0.0.3", func(*testing.T) backendFactory { return sqliteFile }},
	{"Redis", "v0.0.1", "v0.0.3", "v0.0.3", func(*testing.T) backendFactory {
		return func(t *testing.T) string { return "redis://" + redisserver.Start(t).Addr() }
	}},
	{"Redlock", "v0.0.1", never, "v0.0.3", func(*testing.T) backendFactory {
		return func(t *testing.T) string {
			return "redlock://" + redisserver.Start(t).Addr() + "," + redisserver.Start(t).Addr() + "," + redisserver.Start(t).Addr()
		}
	}},
	{"DynamoDB", "v0.0.1", never, never, func(*testing.T) backendFactory {
		return func(t *testing.T) string {
			return "dynamodb://us-east-1/locks?endpoint=http://" + dynaserver.Start(t).Addr()
		}
	}},
	{"Kubernetes", "v0.0.2", never, never, func(t *testing.T) backendFactory {
		s := kubeserver.Start(t)
		return func(t *testing.T) string { return s.URL(t, s.Addr, s.Namespace(t)) }
	}},
}

func startPostgres(t *testing.T) backendFactory {
	s := pgserver.Start(t)
	return func(t *testing.T) string { return s.Database(t) }
}

func sqliteFile(t *testing.T) string { return "sqlite:" + filepath.Join(t.TempDir(), "test.db") }

func roots(server string) backendFactory {
	var last atomic.Int64
	return func(*testing.T) string { return fmt.Sprint(server, "/root", last.Add(1)) }
}

// backends starts the store. Its URLs have a TTL that outlasts the test, so a process that exits leaves its holds behind.
func (s store) backends(t *testing.T) backendFactory {
	backend := s.start(t)
	return func(t *testing.T) string {
		url, separator := backend(t), "?"
		if strings.Contains(url, "?") {
			separator = "&"
		}
		return url + separator + "ttl=" + quiet.TTL.String()
	}
}

// clientOptions fail the test on a warning, which is how a client reports data that it has skipped.
func clientOptions(t *testing.T) recipes.ClientOptions {
	return recipes.ClientOptions{
		ConnectTimeout: quiet.Timeout, CloseTimeout: quiet.Timeout,
		Trace: &recipes.Trace{Warned: func(_ context.Context, err error) { t.Error("warning:", err) }},
	}
}

// dial returns the working tree's full client, which is closed when the test ends.
func dial(t *testing.T, url string) *recipes.Client {
	t.Helper()
	c, err := lockctl.Dial(t.Context(), url, new(clientOptions(t)))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// A lockClient has the operations that every kind of client supports.
type lockClient interface {
	Objects(context.Context, recipes.Filter) ([]recipes.Object, error)
	AcquireDetached(context.Context, string, time.Duration, *recipes.DetachedOptions) (recipes.DetachedHold, error)
	RenewDetached(context.Context, recipes.HoldKey, time.Duration) (recipes.DetachedHold, error)
	ReleaseDetached(context.Context, recipes.HoldKey) (bool, error)
	Close() error
}

// dialLeases returns the working tree's lease client, which is closed when the test ends.
func dialLeases(t *testing.T, url string) (c lockClient) {
	t.Helper()
	var err error
	switch scheme, _, _ := strings.Cut(url, ":"); scheme {
	case "postgres":
		c, err = postgres.DialLeases(t.Context(), url, nil)
	case "mysql":
		c, err = mysql.DialLeases(t.Context(), url, nil)
	case "sqlite":
		c, err = sqlite.DialLeases(t.Context(), url, nil)
	case "redis":
		c, err = redis.DialLeases(t.Context(), url, nil)
	case "redlock":
		c, err = redis.DialRedlock(t.Context(), url, nil)
	case "dynamodb":
		c, err = dynamodb.Dial(t.Context(), url, nil)
	default:
		c, err = k8s.Dial(t.Context(), url, nil)
	}
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}
