//go:build linux

package worker

import (
	"context"
	"strings"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/zk"
)

// Dial returns a client for c.URL that uses the real driver.
func Dial(ctx context.Context, c Config) (*recipes.Client, error) {
	switch c.scheme() {
	case "etcd":
		return etcd.Dial(ctx, c.URL, &etcd.Options{TTL: c.TTL, Client: c.clientOptions()})
	case "postgres":
		return postgres.DialRecipes(ctx, c.URL, c.postgresOptions())
	case "redis":
		return redis.DialRecipes(ctx, c.URL, &redis.Options{Lease: c.leaseOptions()})
	}
	return zk.Dial(ctx, c.URL, &zk.Options{TTL: c.TTL, Client: c.clientOptions()})
}

// realDialer implements Dialer with the URLs in a Config.
type realDialer struct {
	Config
	openMutant Opener
}

func (d realDialer) Dial(ctx context.Context) (*recipes.Client, error) {
	if d.Mutant != "" && d.scheme() == "etcd" {
		return d.openMutant(ctx, d.Mutant, d.URL, d.TTL, d.clientOptions())
	}
	return d.Redial(ctx)
}

func (d realDialer) Redial(ctx context.Context) (*recipes.Client, error) { return Dial(ctx, d.Config) }

func (d realDialer) DialLeases(ctx context.Context) (*recipes.LeaseClient, error) {
	if d.scheme() == "postgres" {
		return postgres.Dial(ctx, d.LeaseURL, d.postgresOptions())
	}
	return redis.Dial(ctx, d.LeaseURL, &redis.Options{Lease: d.leaseOptions()})
}

func (c Config) scheme() string {
	scheme, _, _ := strings.Cut(c.URL, ":")
	return scheme
}

func (c Config) clientOptions() recipes.ClientOptions {
	return recipes.ClientOptions{Owner: recipes.Owner{Label: c.Proc}, CloseTimeout: c.CloseTimeout}
}

func (c Config) leaseOptions() recipes.LeaseOptions {
	return recipes.LeaseOptions{TTL: c.TTL, Client: c.clientOptions()}
}

func (c Config) postgresOptions() *postgres.Options {
	return &postgres.Options{Options: sqldb.Options{Lease: c.leaseOptions()}}
}
