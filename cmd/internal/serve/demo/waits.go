package demo

import (
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

const (
	schemaLock = "db/orders/schema" // the root of the chain of waits

	// recurAfter is the average time after which a deadlock or a chain of waits that a user has ended forms again.
	recurAfter = 2 * time.Minute
)

// ciOwner returns the owner of a CI job, with a link to its page.
func ciOwner(program, host string, build int, label string) recipes.Owner {
	return recipes.Owner{
		Program: program, Host: host, PID: 20000 + build, User: "ci", Label: label, Link: fmt.Sprintf("https://ci.example.com/builds/%d", build),
	}
}

// deadlockActors acquire two locks in opposite order. The deadlock lasts until a user breaks one of the locks.
func deadlockActors() []actor {
	const stock, prices = "inventory/stock", "inventory/prices"
	return []actor{
		{recipes.Owner{Program: "restock", Host: "worker-1", PID: 4410, User: "app", Label: "warehouse delivery"}, nestedWait(stock, prices)},
		{recipes.Owner{Program: "reprice", Host: "worker-2", PID: 4388, User: "app", Label: "seasonal sale"}, nestedWait(prices, stock)},
	}
}

// chainActors queue up behind a stuck migration, some of them while they hold the lock that the next ones need.
func chainActors() []actor {
	const api, web = "deploy/api", "deploy/web"
	return []actor{
		{ciOwner("migrate", "ci-3", 8101, "0043_backfill_order_totals"), func(s sim) error {
			mutex, err := s.client.Mutex(schemaLock, nil)
			if err != nil {
				return err
			}
			return s.holdLock(mutex, time.Hour, recurAfter)
		}},
		{ciOwner("deploy.sh", "ci-30", 8102, "api 2.8.0"), nestedWait(api, schemaLock)},
		{ciOwner("deploy.sh", "ci-7", 8103, "web 5.1.4"), nestedWait(web, api)},
		{ciOwner("deploy.sh", "ci-3", 8104, "api 2.8.1"), plainWait(api)},
		{ciOwner("smoke-test", "ci-30", 8105, "web 5.1.3"), plainWait(web)},
		{ciOwner("deploy.sh", "ci-12", 8106, "web 5.1.5"), plainWait(web)},
		{recipes.Owner{Program: "schema-dump", Host: "db-2", PID: 1733, User: "postgres"}, plainWait(schemaLock)},
	}
}

// nestedWait returns a step that holds outer while it waits for inner.
func nestedWait(outer, inner string) func(sim) error {
	return func(s sim) error {
		mutex, err := s.client.Mutex(outer, nil)
		if err != nil {
			return err
		}
		held, err := mutex.Lock(s.ctx)
		if err != nil {
			return err
		}
		ctx, cancel := s.within(held.Context()) // deadlock detection follows the hold's context
		defer cancel()
		if err := s.waitBehind(ctx, inner); err != nil && ctx.Err() == nil {
			_ = held.Unlock(s.ctx) // the first error is the one to report
			return err
		}
		if s.ctx.Err() != nil {
			return nil
		}
		err = held.Unlock(s.ctx)
		s.idle(recurAfter)
		return err
	}
}

// plainWait returns a step that waits for a lock without holding another.
func plainWait(name string) func(sim) error {
	return func(s sim) error {
		err := s.waitBehind(s.ctx, name)
		s.idle(recurAfter)
		return err
	}
}

// waitBehind requests a lock once another actor holds it, so that the waits form in the intended order. If it acquires
// the lock, it holds it briefly.
func (s sim) waitBehind(ctx context.Context, name string) error {
	if _, err := s.awaitHolder(ctx, name); err != nil {
		return err
	}
	mutex, err := s.client.Mutex(name, nil)
	if err != nil {
		return err
	}
	held, err := mutex.Lock(ctx)
	if err != nil {
		return err
	}
	s.work(held.Context(), 3*time.Second)
	return held.Unlock(s.ctx)
}

// awaitHolder polls a lock until it is held, and returns the holder.
func (s sim) awaitHolder(ctx context.Context, name string) (recipes.Entry, error) {
	for {
		o, err := s.client.Inspect(ctx, name)
		if err != nil {
			return recipes.Entry{}, err
		}
		if o.Holding > 0 {
			return o.Entries[0], nil
		}
		retry.Sleep(ctx, 500*time.Millisecond)
	}
}

// runnerActors contend for a build cache, so that the contention statistics have samples within seconds.
func runnerActors() []actor {
	return fleet("ci-runner", "ci", []string{"ci-3", "ci-30", "ci-7", "ci-12"}, func(int) func(sim) error {
		return lockWorker{locks: []string{"ci/build-cache"}, hold: time.Second, pause: time.Second}.step
	})
}

// coordinatorActors elect a leader among hosts that have similar names. The first host leads.
func coordinatorActors() []actor {
	const name = "ci/coordinator"
	hosts := []string{"ci-3", "ci-30"}
	return fleet("ci-coordinator", "ci", hosts, func(host int) func(sim) error {
		return func(s sim) error {
			if host > 0 {
				if _, err := s.awaitHolder(s.ctx, name); err != nil {
					return err
				}
			}
			e, err := election.New(s.client, name, nil)
			if err != nil {
				return err
			}
			lead, err := e.Campaign(s.ctx, hosts[host]+":9000")
			if err != nil {
				return err
			}
			s.work(lead.Context(), time.Hour)
			if s.ctx.Err() != nil {
				return nil
			}
			return lead.Resign(s.ctx)
		}
	})
}
