//go:build linux

package worker

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/retry"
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

// open sets p.client.
func (p *process) open(ctx context.Context, mutant Opener) error {
	return untilReachable(ctx, func() (err error) {
		if c := p.config; c.Mutant != "" && c.scheme() == "etcd" {
			p.client, err = mutant(ctx, c.Mutant, c.URL, c.TTL, c.clientOptions())
		} else {
			p.client, err = Dial(ctx, c)
		}
		return err
	})
}

// openLeases sets p.leases, unless it is set.
func (p *process) openLeases(ctx context.Context) error {
	return untilReachable(ctx, func() (err error) {
		switch c := p.config; {
		case p.leases != nil:
		case c.scheme() == "postgres":
			p.leases, err = postgres.Dial(ctx, c.LeaseURL, c.postgresOptions())
		default:
			p.leases, err = redis.Dial(ctx, c.LeaseURL, &redis.Options{Lease: c.leaseOptions()})
		}
		return err
	})
}

// untilReachable retries dial for as long as the backend is unreachable.
func untilReachable(ctx context.Context, dial func() error) error {
	for {
		err := dial()
		if !errors.Is(err, recipes.ErrUnavailable) || retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return err
		}
	}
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
