package lockctl_test

import (
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/election"
	_ "github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	_ "github.com/lockctl/lockctl/sqldb/mysql"
	_ "github.com/lockctl/lockctl/sqldb/postgres"
	_ "github.com/lockctl/lockctl/sqldb/sqlite"
	_ "github.com/lockctl/lockctl/zk"
)

func TestDialRejectsInvalidURLs(t *testing.T) {
	t.Parallel()
	link, err := faultlink.New("")
	require.NoError(t, err)
	defer link.Close()
	link.Refuse()
	for url, want := range map[string]string{
		"":                                     "is empty",
		"s3cret":                               "must begin with etcd://",
		"app:s3cret@tcp(HOST)/db":              "must begin with etcd://",
		`"redis://:s3cret@HOST"`:               "remove the quotes",
		"redlock://:s3cret@HOST":               "call DialRedlock in package github.com/lockctl/lockctl/redis",
		"k8s://default":                        "only leases",
		"dynamodb://region/table":              "only leases",
		"etcd://app:s3cret@HOST?ttl=x":         "ttl",
		"zk://app:s3cret@HOST?ttl=x":           "ttl",
		"pgsql://app:s3cret@HOST/db?table=a-b": "a-b",
		"mariadb://app:s3cret@HOST/db?ttl=1ms": "TTL",
		"valkey://:s3cret@HOST?cluster=true":   "hash tag",
		"sqlite::memory:?password=s3cret":      "parameter",
	} {
		_, err := lockctl.Dial(t.Context(), strings.ReplaceAll(url, "HOST", link.Addr()), &recipes.ClientOptions{AllowUnavailable: true})
		require.ErrorIs(t, err, recipes.ErrInvalid, url)
		assert.ErrorContains(t, err, want, url)
		assert.NotContains(t, err.Error(), "s3cret")
	}
}

// allowUnavailable returns options that count the warnings that contain text.
func allowUnavailable(t *testing.T, text string) (*recipes.ClientOptions, *atomic.Int32) {
	var count atomic.Int32
	return &recipes.ClientOptions{AllowUnavailable: true, Trace: &recipes.Trace{Warned: func(_ context.Context, err error) {
		t.Log(err)
		assert.NotContains(t, err.Error(), "s3cret")
		if strings.Contains(err.Error(), text) {
			count.Add(1)
		}
	}}}, &count
}

func TestDialReportsDriverWarnings(t *testing.T) {
	t.Parallel()
	opts, warnings := allowUnavailable(t, "in-memory database")
	client, err := lockctl.Dial(t.Context(), "sqlite::memory:", opts)
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, client.Ping(t.Context()))
	require.EqualValues(t, 1, warnings.Load())
}

// cutOff returns another URL for a server, which is unreachable until restore is called.
func cutOff(t *testing.T, rawURL string) (_ string, restore func()) {
	u, err := url.Parse(rawURL)
	require.NoError(t, err)
	link, err := faultlink.New(u.Host)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	link.Refuse()
	u.Host = link.Addr()
	return u.String(), link.Resume
}

func TestStartWhileTheStoreIsDown(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) (url string, restore func()){
		"etcd": func(t *testing.T) (string, func()) {
			server := etcdtest.Start(t)
			admin := server.Client(t)
			must(admin.UserAdd(t.Context(), "root", "s3cret"))
			must(admin.UserGrantRole(t.Context(), "root", "root"))
			must(admin.AuthEnable(t.Context()))
			server.Stop()
			return "etcd://root:s3cret@" + server.Addr(), func() { server.Start(t) }
		},
		"ZooKeeper":  func(t *testing.T) (string, func()) { return cutOff(t, "zk://"+zkserver.Start(t, 1).Addrs()[0]) },
		"PostgreSQL": func(t *testing.T) (string, func()) { return cutOff(t, pgserver.Start(t).Database(t)) },
		"Redis":      func(t *testing.T) (string, func()) { return cutOff(t, "valkey://"+redisserver.Start(t).Addr()) },
		"MariaDB": func(t *testing.T) (string, func()) {
			server := mariaserver.Start(t)
			return cutOff(t, "mariadb://root@"+server.Addr()+"/"+server.Database(t))
		},
		"SQLite": func(t *testing.T) (string, func()) {
			volume := filepath.Join(t.TempDir(), "volume")
			return "sqlite:" + volume + "/locks.db", func() { require.NoError(t, os.Mkdir(volume, 0o700)) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, restore := start(t)
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			_, err := lockctl.Dial(ctx, url, nil)
			require.ErrorIs(t, err, recipes.ErrUnavailable)

			opts, warnings := allowUnavailable(t, "starting without the backend")
			ctx, cancel = context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			client, err := lockctl.Dial(ctx, url, opts)
			require.NoError(t, err)
			defer func() { assert.NoError(t, client.Close()) }()
			checkRecovery(t, client, restore)
			require.EqualValues(t, 1, warnings.Load())
		})
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func noWork(context.Context, *recipes.Hold) error { return nil }

// checkRecovery starts each main recipe during the outage, and checks that it works after restore.
func checkRecovery(t *testing.T, client *recipes.Client, restore func()) {
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(testwait.Context(t))
	defer cancel()
	var ran, led, took atomic.Bool
	workers.Go(func() {
		t.Log(must(job.New(client, "job", &job.Options{Every: time.Second})).Run(ctx, func(context.Context, *job.Run) error {
			ran.Store(true)
			return nil
		}))
	})
	workers.Go(func() {
		t.Log(election.Run(ctx, must(election.New(client, "leader", nil)), func(context.Context, *election.Lead) error {
			led.Store(true)
			return nil
		}, &election.RunOptions{Again: true}))
	})
	queue := must(recipes.NewQueue[int](client, "queue", nil))
	workers.Go(func() {
		item, err := queue.Take(ctx)
		for backoff := (retry.Backoff{}); recipes.Retryable(err) && retry.Sleep(ctx, backoff.Next()) == nil; {
			item, err = queue.Take(ctx)
		}
		took.Store(assert.NoError(t, err) && assert.NoError(t, item.Ack(ctx)))
	})
	limiter := must(ratelimit.New(client, "api", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}}, OnUnavailable: ratelimit.FailOpen,
	}))
	defer func() { assert.NoError(t, limiter.Close(ctx)) }()
	mutex := must(client.Mutex("mutex", nil))

	d := must(limiter.Allow(ctx, "tenant"))
	require.True(t, d.OK && d.Degraded)
	require.ErrorIs(t, client.Ping(ctx), recipes.ErrUnavailable)
	require.ErrorIs(t, recipes.TryDo(ctx, mutex, 0, noWork), recipes.ErrUnavailable)

	restore()
	testwait.Eventually(t, "the limit applies", func() bool { return !must(limiter.Allow(ctx, "tenant")).OK })
	require.NoError(t, mutex.Do(ctx, noWork))
	must(queue.Put(ctx, 1, nil))
	testwait.Eventually(t, "the job runs", ran.Load)
	testwait.Eventually(t, "a leader is elected", led.Load)
	testwait.Eventually(t, "the item is processed", took.Load)
}

func TestWrongPasswordIsNotAnOutage(t *testing.T) {
	t.Parallel()
	server, ctx := redisserver.Start(t), testwait.Context(t)
	url, restore := cutOff(t, "redis://app:s3cret@"+server.Addr())
	opts, denials := allowUnavailable(t, "wrong password")
	client := must(redis.DialLeases(ctx, url, &redis.Options{Lease: recipes.LeaseOptions{Client: *opts}}))
	defer func() { assert.NoError(t, client.Close()) }()
	mutex := must(client.Mutex("mutex", nil))

	restore()
	_, err := lockctl.Dial(ctx, url, opts)
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorIs(t, mutex.Do(ctx, noWork), recipes.ErrDenied)
	testwait.Eventually(t, "the denial is reported", func() bool { return denials.Load() > 0 })

	require.NoError(t, server.Client(t).Do(ctx, "ACL", "SETUSER", "app", "on", ">s3cret", "~*", "+@all").Err())
	testwait.Eventually(t, "the user is accepted", func() bool { return !errors.Is(client.Ping(ctx), recipes.ErrDenied) })
	require.NoError(t, client.Ping(ctx))
}

func TestWrongDatabaseIsNotAnOutage(t *testing.T) {
	t.Parallel()
	_, err := lockctl.Dial(t.Context(), "redis://"+redisserver.Start(t).Addr()+"/9999", &recipes.ClientOptions{AllowUnavailable: true})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.NotErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, "selects database 9999")
}

func TestDialRefusesURLOfLeaseClient(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "locks.db")
	for _, url := range []string{"sqlite:" + file, "redis://127.0.0.1:1", "postgres://127.0.0.1:1/db", "mysql://127.0.0.1:1/db"} {
		_, err := lockctl.Dial(t.Context(), url+"?leases=true", nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, url)
		require.ErrorContains(t, err, "DialLeases", url)
	}
	client, err := lockctl.Dial(t.Context(), "sqlite:"+file+"?leases=false", nil)
	require.NoError(t, err)
	require.NoError(t, client.Close())
}
