package main

import (
	"context"
	"errors"
	"strings"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk"
)

// A growthStore is a store on which workloads run.
type growthStore struct {
	name, title string
	start       func(ctx context.Context, w *workspace, nodes int) (backend, error)

	// For coordination stores.
	dial                       func(ctx context.Context, servers, root string) (*recipes.Client, error)
	requestMetric, watchMetric string

	// For lease stores.
	url       func(addrs []string, file string) string
	dialLease leaseDial
}

var (
	etcdGrowth = growthStore{
		name: "etcd", title: "etcd", start: startEtcd,
		requestMetric: "grpc_server_msg_received_total{", watchMetric: "etcd_debugging_mvcc_watcher_total",
		dial: func(ctx context.Context, servers, root string) (*recipes.Client, error) {
			return etcd.Dial(ctx, "etcd://"+servers+"/"+root, nil)
		},
	}
	zkGrowth = growthStore{
		name: "zookeeper", title: "ZooKeeper", start: startZK, requestMetric: "zk_packets_received", watchMetric: "zk_watch_count",
		dial: func(ctx context.Context, servers, root string) (*recipes.Client, error) {
			return zk.Dial(ctx, "zk://"+servers+"/"+root, nil)
		},
	}
	postgresGrowth = leaseGrowth("postgres", "PostgreSQL", startPostgres, postgresURL, dialPostgres)
	mariaGrowth    = leaseGrowth("mariadb", "MariaDB", startMaria, mariaURL, dialMySQL)
	sqliteGrowth   = leaseGrowth("sqlite", "SQLite", startSQLite, sqliteURL, dialSQLite)
	redisGrowth    = leaseGrowth("redis", "Redis", startRedis, redisURL, dialRedis)
)

func leaseGrowth(name, title string, servers leaseServers, url func([]string, string) string, dial leaseDial) growthStore {
	return growthStore{name: name, title: title, start: servers.start, url: url, dialLease: dial}
}

// leaseURL returns the URL of a lease store.
func (e growthEnv) leaseURL() string {
	return e.store.url(e.backend.addrs(), e.backend.(*leaseBackend).file)
}

func (e growthEnv) dial(ctx context.Context) (*recipes.Client, error) {
	if e.store.dial == nil {
		return lockctl.Dial(ctx, e.leaseURL(), nil)
	}
	return e.store.dial(ctx, strings.Join(e.backend.addrs(), ","), e.name)
}

// withClients calls f with n clients, each with an open session, and then closes them.
func (e growthEnv) withClients(ctx context.Context, n int, f func([]*recipes.Client) error) (err error) {
	var clients []*recipes.Client
	defer func() {
		for _, c := range clients {
			err = errors.Join(err, c.Close())
		}
	}()
	for range n {
		c, err := e.dial(ctx)
		if err != nil {
			return err
		}
		clients = append(clients, c)
		if err := c.Connect(ctx); err != nil {
			return err
		}
	}
	return f(clients)
}
