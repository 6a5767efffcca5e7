// Command peer uses the packages as a user's program would. It is compiled against each released commit and against
// the working tree, so it may use only the API of v0.0.1, in later.go that of v0.0.2, in recipes.go that of v0.0.3,
// and in records.go that of v0.1.0. The prefix "recipes+" in a database's URL selects the full client instead of the
// lease client.
//
//	peer store URL                  stores one object of each kind, and holds it until stdin is closed
//	peer check URL                  verifies what store has stored
//	peer work URL DIR               competes with other peers until stdin is closed
//	peer limit URL POLICY           overloads a rate limit until stdin is closed, and prints each admitted call
//	peer once URL                   repeats the keys that a register announces, until stdin is closed
//
// These commands are missing with the build tag firstrelease:
//
//	peer store-later URL            stores the data that v0.0.2 added
//	peer check-later URL            verifies what store-later has stored
//	peer record URL HISTORY NAME    records the history until stdin is closed
//	peer history URL HISTORY        prints the history
//	peer share URL DIR              shares a semaphore and an RWMutex with other peers until stdin is closed
//
// This command needs v0.1.0:
//
//	peer records URL NAME COUNT     calls a Once with COUNT keys, and prints the NAME of the peer that ran each
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
	"github.com/lockctl/lockctl/zk"
)

func main() {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // stop on EOF or on any error
		stop()
	}()
	b, err := open(context.Background(), os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	switch os.Args[1] {
	case "store":
		err = b.store(ctx)
	case "check":
		err = b.check(context.Background())
	case "work":
		err = b.work(ctx, os.Args[3])
	case "limit":
		err = b.overload(ctx, os.Args[3])
	case "once":
		err = b.repeatKeys(ctx)
	case "records":
		err = b.recordKeys(context.Background(), os.Args[3], os.Args[4])
	default:
		err = b.later(ctx, os.Args[1], os.Args[3:])
	}
	if err != nil {
		log.Fatal(err)
	}
	if err := b.close(); err != nil {
		log.Fatal(err)
	}
	fmt.Println("done")
}

// A backend wraps any kind of client behind the operations that all stores support.
type backend struct {
	client   *recipes.Client // nil on a lease store
	lock     func(ctx context.Context, name string, try bool) (recipes.Held, error)
	election func(name string) (*election.Election, error) // nil on a store without fencing tokens
	close    func() error
}

func open(ctx context.Context, url string) (*backend, error) {
	if database, ok := strings.CutPrefix(url, "recipes+"); ok {
		return fromClient(dialRecipes(ctx, database))
	}
	scheme, _, _ := strings.Cut(url, ":")
	switch scheme {
	case "etcd":
		return fromClient(etcd.Dial(ctx, url, nil))
	case "zk":
		return fromClient(zk.Dial(ctx, url, nil))
	case "postgres":
		return fromLeaseClient(postgres.Dial(ctx, url, nil))
	case "mysql":
		return fromLeaseClient(mysql.Dial(ctx, url, nil))
	case "sqlite":
		return fromLeaseClient(sqlite.Dial(ctx, url, nil))
	case "redis":
		return fromLeaseClient(redis.Dial(ctx, url, nil))
	case "dynamodb":
		return fromLeaseClient(dynamodb.Dial(ctx, url, nil))
	}
	c, err := redis.DialRedlock(ctx, url, nil)
	if err != nil {
		return nil, err
	}
	return &backend{close: c.Close, lock: func(ctx context.Context, name string, try bool) (recipes.Held, error) {
		m, err := c.Mutex(name, nil)
		return lock(ctx, m, err, try)
	}}, nil
}

func fromClient(c *recipes.Client, err error) (*backend, error) {
	return &backend{
		client: c,
		lock: func(ctx context.Context, name string, try bool) (recipes.Held, error) {
			m, err := c.Mutex(name, nil)
			return lock(ctx, m, err, try)
		},
		election: func(name string) (*election.Election, error) { return election.New(c, name, nil) },
		close:    c.Close,
	}, err
}

func fromLeaseClient(c *recipes.LeaseClient, err error) (*backend, error) {
	return &backend{
		lock: func(ctx context.Context, name string, try bool) (recipes.Held, error) {
			m, err := c.Mutex(name, nil)
			return lock(ctx, m, err, try)
		},
		election: func(name string) (*election.Election, error) { return election.NewOnLeases(c, name, nil) },
		close:    c.Close,
	}, err
}

func lock[H recipes.Held](ctx context.Context, l recipes.Locker[H], err error, try bool) (recipes.Held, error) {
	switch {
	case err != nil:
		return nil, err
	case try:
		return l.TryLock(ctx)
	}
	return l.Lock(ctx)
}
