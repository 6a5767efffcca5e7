//go:build linux

package main

import (
	"context"
	"strings"

	"github.com/lockctl/lockctl/chaos/internal/mutant"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/zk"
)

// dataRoot is the key prefix for all data that a run stores. It is the drivers' default, which the compose console shows.
const dataRoot = etcd.DefaultRoot

// realDialer implements worker.Dialer with the URLs in a worker's configuration. It is not in package worker, so that the
// simulator compiles no drivers.
type realDialer worker.Config

func newRealDialer(c worker.Config) worker.Dialer { return realDialer(c) }

func (d realDialer) Dial(ctx context.Context) (*recipes.Client, error) {
	if d.Mutant != "" && d.scheme() == "etcd" {
		return mutant.Open(ctx, d.Mutant, d.URL, d.TTL, d.clientOptions())
	}
	return d.Redial(ctx)
}

func (d realDialer) Redial(ctx context.Context) (*recipes.Client, error) {
	switch d.scheme() {
	case "etcd":
		return etcd.Dial(ctx, d.URL, &etcd.Options{TTL: d.TTL, Client: d.clientOptions()})
	case "postgres":
		return postgres.Dial(ctx, d.URL, d.postgresOptions())
	case "mysql":
		return mysql.Dial(ctx, d.URL, &sqldb.Options{Lease: d.leaseOptions()})
	case "redis":
		return redis.Dial(ctx, d.URL, d.redisOptions())
	}
	return zk.Dial(ctx, d.URL, &zk.Options{TTL: d.TTL, Client: d.clientOptions()})
}

func (d realDialer) DialLeases(ctx context.Context) (*recipes.LeaseClient, error) {
	switch d.scheme() {
	case "mysql":
		return mysql.DialLeases(ctx, d.LeaseURL, &sqldb.Options{Lease: d.leaseOptions()})
	case "postgres":
		return postgres.DialLeases(ctx, d.LeaseURL, d.postgresOptions())
	}
	return redis.DialLeases(ctx, d.LeaseURL, d.redisOptions())
}

func (d realDialer) scheme() string {
	scheme, _, _ := strings.Cut(d.URL, ":")
	return scheme
}

func (d realDialer) clientOptions() recipes.ClientOptions {
	return recipes.ClientOptions{Owner: recipes.Owner{Label: d.Proc}, CloseTimeout: d.CloseTimeout}
}

func (d realDialer) leaseOptions() recipes.LeaseOptions {
	return recipes.LeaseOptions{TTL: d.TTL, Client: d.clientOptions()}
}

func (d realDialer) postgresOptions() *postgres.Options {
	return &postgres.Options{Options: sqldb.Options{Lease: d.leaseOptions()}}
}

func (d realDialer) redisOptions() *redis.Options {
	o := &redis.Options{Lease: d.leaseOptions()}
	if d.Mutant == volatileServer {
		o.Accept = []string{"restart"}
	}
	return o
}
