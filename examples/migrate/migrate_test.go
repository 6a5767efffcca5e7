package migrate_test

import (
	"bufio"
	"cmp"
	"context"
	"database/sql"
	"errors"
	"io"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/examples/migrate"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/zk"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A version is one version of a program. It acquires that version's locks and runs work.
type version func(ctx context.Context, work migrate.Work) error

// testRollout checks that consecutive versions exclude each other, in both orders. The versions use the old lock, both
// locks, and only the new lock, which is in a separate etcd server.
func testRollout(t *testing.T, old version, withBoth func(context.Context, *recipes.Mutex, migrate.Work) error) {
	t.Helper()
	server := etcdtest.Start(t)
	var next [2]*recipes.Mutex
	for i := range next {
		client, err := etcd.Dial(t.Context(), "etcd://"+server.Addr(), nil)
		require.NoError(t, err)
		defer client.Close()
		next[i], err = client.Mutex("payouts", nil)
		require.NoError(t, err)
	}
	both := func(ctx context.Context, work migrate.Work) error { return withBoth(ctx, next[0], work) }
	last := func(ctx context.Context, work migrate.Work) error {
		return next[1].Do(ctx, func(ctx context.Context, hold *recipes.Hold) error { return work(ctx, hold.Token()) })
	}
	var highest uint64
	for i, pair := range [][2]version{{old, both}, {both, old}, {both, last}, {last, both}} {
		ctx, entered, done := testwait.Context(t), make(chan struct{}), make(chan error, 1)
		require.NoError(t, pair[0](ctx, func(_ context.Context, token uint64) error {
			go func() { done <- pair[1](ctx, func(context.Context, uint64) error { close(entered); return nil }) }()
			if i > 0 {
				require.Greater(t, token, highest, "tokens keep increasing after the old lock is dropped")
			}
			highest = token
			select {
			case <-entered:
				return errors.New("two holders")
			case <-time.After(300 * time.Millisecond): // long enough for an unblocked version to enter
				return nil
			}
		}), "pair %d", i)
		require.NoError(t, <-done)
		<-entered
	}
}

func withLock(lock, unlock func(context.Context) error) version {
	return func(ctx context.Context, work migrate.Work) error {
		if err := lock(ctx); err != nil {
			return err
		}
		return errors.Join(work(ctx, 0), unlock(ctx))
	}
}

// javaVersion starts a Java program from testdata, and returns a version that locks through it.
func javaVersion(t *testing.T, classPath string, args ...string) version {
	t.Helper()
	testserver.Find(t, "javac")
	ctx, cancel := context.WithTimeout(t.Context(), 4*testwait.Timeout)
	cmd := exec.CommandContext(ctx, "java", append([]string{"-cp", classPath, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"}, args...)...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // it was killed
	})
	stdout := bufio.NewReader(out)
	step := func(context.Context) error {
		_, writeErr := io.WriteString(in, "\n")
		_, err := stdout.ReadString('\n')
		return cmp.Or(writeErr, err)
	}
	return withLock(step, step)
}

func TestCurator(t *testing.T) {
	t.Parallel()
	addr := zkserver.Start(t, 1).Addrs()[0]
	jars := zkserver.ClassPath(t, "curator-client", "curator-framework", "curator-recipes", "guava")
	client, err := zk.Dial(t.Context(), "zk://"+addr, nil)
	require.NoError(t, err)
	defer client.Close()
	testRollout(t, javaVersion(t, jars, "testdata/Curator.java", addr), func(ctx context.Context, next *recipes.Mutex, work migrate.Work) error {
		return migrate.FromPath(ctx, client, next, work)
	})
}

func TestEtcdConcurrency(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	session, err := concurrency.NewSession(server.Client(t))
	require.NoError(t, err)
	defer session.Close()
	old := concurrency.NewMutex(session, "/locks/payouts")
	client, err := etcd.Dial(t.Context(), "etcd://"+server.Addr(), nil)
	require.NoError(t, err)
	defer client.Close()
	testRollout(t, withLock(old.Lock, old.Unlock), func(ctx context.Context, next *recipes.Mutex, work migrate.Work) error {
		return migrate.FromPath(ctx, client, next, work)
	})
}

func TestRedsync(t *testing.T) {
	t.Parallel()
	var pools []redsyncredis.Pool
	var addrs []string
	for range 3 {
		server := redisserver.Start(t)
		pools, addrs = append(pools, goredis.NewPool(server.Client(t))), append(addrs, server.Addr())
	}
	old := redsync.New(pools...).NewMutex("payouts", redsync.WithExpiry(time.Minute), redsync.WithTries(1000))
	unlock := func(ctx context.Context) error {
		if ok, err := old.UnlockContext(ctx); !ok { // err can be set on success, for a server outside the quorum
			return err
		}
		return nil
	}
	client, err := redis.DialRedlock(t.Context(), "redlock://"+strings.Join(addrs, ","), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	testRollout(t, withLock(old.LockContext, unlock), func(ctx context.Context, next *recipes.Mutex, work migrate.Work) error {
		return migrate.FromRedsync(ctx, client, next, work)
	})
}

func TestShedLock(t *testing.T) {
	t.Parallel()
	database := pgserver.Start(t).Database(t)
	db, err := sql.Open("pgx", database+"&timezone=Asia/Tokyo")
	require.NoError(t, err)
	defer db.Close()
	_, err = db.Exec(`CREATE TABLE shedlock (name varchar(64) PRIMARY KEY, lock_until timestamp, locked_at timestamp, locked_by varchar(255))`)
	require.NoError(t, err)

	t.Run("Table", func(t *testing.T) {
		_, err = db.Exec(`INSERT INTO shedlock (name, lock_until) VALUES ('held', $1), ('expired', $2)`,
			time.Now().UTC().Add(time.Hour), time.Now().UTC().Add(-time.Minute))
		require.NoError(t, err)
		try := func(name string, atLeast time.Duration, work func(context.Context) error) error {
			return migrate.ShedLock{DB: db, Name: name, AtMostFor: time.Hour, AtLeastFor: atLeast}.Try(t.Context(), work)
		}
		noop := context.Context.Err
		require.ErrorIs(t, try("held", 0, noop), recipes.ErrHeld)
		require.NoError(t, try("expired", 0, noop))
		require.ErrorIs(t, try("new", 0, func(context.Context) error { return try("new", 0, noop) }), recipes.ErrHeld)
		require.NoError(t, try("new", time.Hour, noop))
		require.ErrorIs(t, try("new", 0, noop), recipes.ErrHeld)
	})
	t.Run("Library", func(t *testing.T) {
		jars := os.Getenv("SHEDLOCK_JARS")
		if jars == "" {
			tier.Unavailable(t, "set SHEDLOCK_JARS to a directory with shedlock-provider-jdbc, its dependencies and the PostgreSQL driver")
		}
		u, err := url.Parse(database)
		require.NoError(t, err)
		old := javaVersion(t, jars+"/*", "testdata/ShedLock.java", "jdbc:postgresql://"+u.Host+u.Path+"?user="+u.User.Username())
		testRollout(t, old, func(ctx context.Context, next *recipes.Mutex, work migrate.Work) error {
			for {
				err := migrate.FromShedLock(ctx, migrate.ShedLock{DB: db, Name: "payouts", AtMostFor: time.Hour}, next, work)
				if !errors.Is(err, recipes.ErrHeld) || ctx.Err() != nil {
					return err
				}
			}
		})
	})
}
