package main

import (
	"fmt"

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

func init() {
	fullDialers["etcd"] = func(url string) *recipes.Client { return must(etcd.Dial(ctx, url, nil)) }
	fullDialers["zk"] = func(url string) *recipes.Client { return must(zk.Dial(ctx, url, nil)) }
	leaseDialers["postgres"] = func(url string) locks { return leases(postgres.Dial(ctx, url, nil)) }
	leaseDialers["mysql"] = func(url string) locks { return leases(mysql.Dial(ctx, url, nil)) }
	leaseDialers["sqlite"] = func(url string) locks { return leases(sqlite.Dial(ctx, url, nil)) }
	leaseDialers["redis"] = func(url string) locks { return leases(redis.Dial(ctx, url, nil)) }
	leaseDialers["dynamodb"] = func(url string) locks { return leases(dynamodb.Dial(ctx, url, nil)) }
	leaseDialers["redlock"] = func(url string) locks {
		c := must(redis.DialRedlock(ctx, url, nil))
		return locks{client: c, lock: func(name string) recipes.Held { return must(must(c.Mutex(name, nil)).Lock(ctx)) }}
	}
	lockSteps = append(lockSteps, writeMutexes, writeLeader)
}

func leases(c *recipes.LeaseClient, err error) locks {
	check(err)
	return locks{
		client:   c,
		lock:     func(name string) recipes.Held { return must(must(c.Mutex(name, nil)).Lock(ctx)) },
		election: func(name string) *election.Election { return must(election.NewOnLeases(c, name, nil)) },
	}
}

func writeMutexes(l locks) {
	l.lock("held/grün 100%")
	for range 3 { // on some stores, tokens count from 1
		hold := l.lock("released")
		if fenced, ok := hold.(*recipes.Hold); ok {
			report.Issued["released"] = fmt.Sprint(fenced.Token())
		}
		check(hold.Unlock(ctx))
	}
	observers["objects"] = func() any {
		byName := map[string]any{}
		for _, o := range must(l.client.Objects(ctx, recipes.Filter{})) {
			byName[o.Name] = describe(o)
		}
		return byName
	}
}

// describe omits HeldSince, which the releases before v0.0.3 do not store. They report the time of the request instead.
var describe = func(o recipes.Object) any {
	return map[string]any{"Kind": o.Kind, "Entries": o.Entries, "Holding": o.Holding, "State": o.State}
}

func writeLeader(l locks) {
	if l.election != nil {
		must(l.election("leader").Campaign(ctx, "10.0.0.7"))
	}
}
