package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// redlockNodes is the number of Redis servers in the Redlock.
const redlockNodes = 5

// storeGroups returns one group for each lease store.
func storeGroups() []group {
	return []group{
		storeGroup("postgres", "PostgreSQL", startPostgres, fencedClient(postgresURL, dialPostgres), contender{advisoryLock, report.Peer, onLeaseStore(pgAdvisoryLock)},
			contender{bare, report.Floor, onLeaseStore(barePostgres)},
		).withGoals("handoff-2", report.TimeWithin(800*time.Microsecond), report.QuantileWithin(0.99, 3*time.Millisecond), report.AtMost(1.15, bare)),
		storeGroup("mariadb", "MariaDB", startMaria, fencedClient(mariaURL, dialMySQL), contender{getLock, report.Peer, onLeaseStore(mariaGetLock)}),
		storeGroup("sqlite", "SQLite", startSQLite, fencedClient(sqliteURL, dialSQLite)),
		storeGroup("redis", "Redis", startRedis, fencedClient(redisURL, dialRedis),
			contender{redislockName, report.Peer, onLeaseStore(redislockPeer)}, contender{redsyncName, report.Peer, onLeaseStore(redsyncPeer)},
			contender{bare, report.Floor, onLeaseStore(bareRedis)}, contender{sameRequests, report.Floor, onLeaseStore(sameRequestsOnRedis)},
		).withGoals("cycle", report.AtMost(1.1, redislockName).Because(whyRedisCycle), report.AtMost(1.15, sameRequests)).
			withGoals("handoff-2", report.AtMost(1.1, redislockName).Because(whyRedisHandoff), report.AtMost(1.15, sameRequests)).withHandoff16(),
		storeGroup("redlock", fmt.Sprintf("Redlock, %d servers", redlockNodes), startRedlock, dialRedlock,
			contender{redsyncName, report.Peer, onLeaseStore(redsyncPeer)}, contender{sameRequests, report.Floor, onLeaseStore(sameRequestsOnRedis)},
		).withGoals("cycle", report.AtMost(1, redsyncName)).
			withGoals("handoff-2", report.AtMost(1, redsyncName).Because(whyRedisHandoff), report.AtMost(1.15, sameRequests)).withHandoff16(),
		storeGroup("dynamodb", "DynamoDB (dynalite)", startDynalite, fencedClient(dynamoURL, dialDynamo)),
		storeGroup("kubernetes", "Kubernetes", startKubernetes, dialKubernetes),
	}
}

func storeGroup(name, title string, servers leaseServers, dial storeDial, peers ...contender) group {
	contenders := append([]contender{{ours, report.Ours, onLeaseStore(dial)}}, peers...)
	return group{
		name, title, 1, servers.start,
		[]scenario{
			{"cycle", "one client locks and unlocks", "cycle", 1, contenders, nil},
			{"handoff-2", "two clients compete for one lock", "handoff", 2, contenders, nil},
		},
	}
}

// withHandoff16 adds a scenario with 16 competing clients.
func (g group) withHandoff16() group {
	g.scenarios = append(g.scenarios, scenario{"handoff-16", "16 clients compete for one lock", "handoff", 16, g.scenarios[0].contenders, nil})
	return g
}

// withGoals adds goals to the named scenario.
func (g group) withGoals(name string, goals ...report.Goal) group {
	for i := range g.scenarios {
		if g.scenarios[i].name == name {
			g.scenarios[i].goals = append(g.scenarios[i].goals, goals...)
		}
	}
	return g
}

// A storeDial connects a client to addrs and adds it to c.
type storeDial func(ctx context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error)

func postgresURL(addrs []string, _ string) string {
	return "postgres://postgres@" + addrs[0] + "/test1?sslmode=disable"
}
func mariaURL(addrs []string, _ string) string { return "mysql://app@" + addrs[0] + "/test1" }
func redisURL(addrs []string, _ string) string { return "redis://" + addrs[0] }
func sqliteURL(_ []string, file string) string { return "sqlite:" + file }
func dynamoURL(addrs []string, _ string) string {
	return "dynamodb://us-east-1/locks?endpoint=http://" + addrs[0]
}
func redlockURL(addrs []string, _ string) string { return "redlock://" + strings.Join(addrs, ",") }

type leaseDial func(ctx context.Context, url string) (*recipes.LeaseClient, error)

func dialPostgres(ctx context.Context, url string) (*recipes.LeaseClient, error) {
	return postgres.DialLeases(ctx, url, nil)
}

func dialMySQL(ctx context.Context, url string) (*recipes.LeaseClient, error) {
	return mysql.DialLeases(ctx, url, nil)
}

func dialSQLite(ctx context.Context, url string) (*recipes.LeaseClient, error) {
	return sqlite.DialLeases(ctx, url, nil)
}

func dialRedis(ctx context.Context, url string) (*recipes.LeaseClient, error) {
	return redis.DialLeases(ctx, url, nil)
}

// dialDynamo sets placeholder credentials if there are none. The SDK requires them, but dynalite doesn't check them.
func dialDynamo(ctx context.Context, url string) (*recipes.LeaseClient, error) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		if os.Getenv(name) == "" {
			if err := os.Setenv(name, "bench"); err != nil {
				return nil, err
			}
		}
	}
	return dynamodb.Dial(ctx, url, nil)
}

// fencedClient returns a storeDial for a lockctl client of a store with fencing tokens.
func fencedClient(url func(addrs []string, file string) string, dial leaseDial) storeDial {
	return func(ctx context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
		client, err := dial(ctx, url(addrs, env.backend.(*leaseBackend).file))
		if err != nil {
			return nil, err
		}
		mutex, err := client.Mutex(env.name, nil)
		return addClient(c, client.Close, mutex, err)
	}
}

func dialRedlock(ctx context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
	client, err := redis.DialRedlock(ctx, redlockURL(addrs, ""), nil)
	if err != nil {
		return nil, err
	}
	mutex, err := client.Mutex(env.name, nil)
	return addClient(c, client.Close, mutex, err)
}

func dialKubernetes(_ context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
	server := kubeserver.Server{CA: env.backend.(*leaseBackend).file}
	config := server.Config(addrs[0], kubeserver.AdminToken)
	if addrs[0] != env.backend.addrs()[0] { // countRoundTrips can't separate HTTP/2 requests
		config.NextProtos = []string{"http/1.1"}
	}
	client, err := k8s.Open(config, nil)
	if err != nil {
		return nil, err
	}
	mutex, err := client.Mutex(env.name, nil)
	return addClient(c, client.Close, mutex, err)
}

// addClient arranges for c to close a client, and returns a cycleFunc for the client's mutex. err is the error from
// creating the mutex.
func addClient[H recipes.Held](c *clientSet, closeClient func() error, mutex recipes.Locker[H], err error) (cycleFunc, error) {
	c.closers = append(c.closers, closeClient)
	if err != nil {
		return nil, err
	}
	return mutexCycle(mutex), nil
}

// onLeaseStore returns an open function for a contender. With a single client, it also counts the requests per cycle.
func onLeaseStore(dial storeDial) func(context.Context, benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		r, err := newClientSet(ctx, env, func(ctx context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
			return dial(ctx, c, env, env.backend.addrs())
		})
		if err != nil || env.clients > 1 || len(env.backend.addrs()) == 0 {
			return r, err
		}
		c := r.(*clientSet)
		c.roundTrips, err = countRoundTrips(ctx, env, dial)
		if err != nil {
			return nil, errors.Join(err, c.close())
		}
		return c, nil
	}
}
