package demo

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// A lockWorker cycles through a list of locks.
type lockWorker struct {
	owner recipes.Owner
	locks []string
	hold  time.Duration // average hold time
	pause time.Duration // average time between holds
}

// lockWorkers simulates application servers, batch jobs and deployments. Some of their locks are always contended, and
// others rarely.
func lockWorkers() []lockWorker {
	return []lockWorker{
		{recipes.Owner{Program: "invoice-mailer", Host: "app-1", PID: 2114, User: "app"},
			[]string{"jobs/send-invoices"}, 9 * time.Second, 2 * time.Second},
		{recipes.Owner{Program: "invoice-mailer", Host: "app-2", PID: 1987, User: "app"},
			[]string{"jobs/send-invoices"}, 7 * time.Second, 3 * time.Second},
		{recipes.Owner{Program: "invoice-mailer", Host: "app-3", PID: 2230, User: "app"},
			[]string{"jobs/send-invoices"}, 8 * time.Second, 2 * time.Second},
		{recipes.Owner{Program: "pg-backup", Host: "db-1", PID: 811, User: "postgres", Label: "nightly full backup"},
			[]string{"db/orders/maintenance"}, 25 * time.Second, 8 * time.Second},
		{recipes.Owner{Program: "migrate", Host: "build-4", PID: 30412, User: "ci", Label: "0042_add_orders_index"},
			[]string{"db/orders/maintenance"}, 12 * time.Second, 15 * time.Second},
		{recipes.Owner{Program: "vacuum", Host: "db-2", PID: 794, User: "postgres"},
			[]string{"db/orders/maintenance", "db/users/maintenance"}, 6 * time.Second, 4 * time.Second},
		{recipes.Owner{Program: "deploy.sh", Host: "build-2", PID: 28861, User: "ci", Label: "release 1.14.2"},
			[]string{"deploy/production"}, 18 * time.Second, 10 * time.Second},
		{recipes.Owner{Program: "deploy.sh", Host: "build-4", PID: 30977, User: "ci", Label: "release 1.14.3"},
			[]string{"deploy/staging", "deploy/production"}, 14 * time.Second, 6 * time.Second},
		{recipes.Owner{Program: "terraform", Host: "bastion-1", PID: 5120, User: "platform", Label: "add NAT gateway"},
			[]string{"deploy/production", "infra/network"}, 20 * time.Second, 12 * time.Second},
		{recipes.Owner{Program: "catalog-worker", Host: "worker-1", PID: 402, User: "app"},
			[]string{"shards/catalog/07", "shards/catalog/12", "shards/catalog/31"}, 4 * time.Second, time.Second},
		{recipes.Owner{Program: "catalog-worker", Host: "worker-2", PID: 398, User: "app"},
			[]string{"shards/catalog/12", "shards/catalog/31", "shards/catalog/07"}, 5 * time.Second, time.Second},
	}
}

// step acquires, holds and releases the worker's next lock.
func (w lockWorker) step(s sim) error {
	mutex, err := s.client.Mutex(w.locks[s.round%len(w.locks)], nil)
	if err != nil {
		return err
	}
	return s.holdLock(mutex, w.hold, w.pause)
}

// fleet returns one actor for each host. newStep receives the host's index.
func fleet(program, user string, hosts []string, newStep func(host int) func(sim) error) []actor {
	var actors []actor
	for i, host := range hosts {
		owner := recipes.Owner{Program: program, Host: host, PID: 1000 + int(crc32.ChecksumIEEE([]byte(program+host))%9000), User: user}
		actors = append(actors, actor{owner, newStep(i)})
	}
	return actors
}

// searchActors share a read lock on an index, except for one that takes the write lock to rebuild it.
func searchActors() []actor {
	return fleet("search", "app", []string{"search-1", "search-2", "search-3", "build-1"}, func(host int) func(sim) error {
		return func(s sim) error {
			m, err := s.client.RWMutex("search/index", nil)
			if err != nil {
				return err
			}
			if host == 3 {
				s.idle(25 * time.Second)
				return s.holdLock(m, 6*time.Second, time.Second)
			}
			return s.holdLock(m.RLocker(), 9*time.Second, 2*time.Second)
		}
	})
}

// paymentActors limit their concurrent calls to a payment service with a semaphore, and capture each order once.
func paymentActors() []actor {
	return fleet("payments", "app", []string{"app-1", "app-2", "app-3"}, func(host int) func(sim) error {
		return func(s sim) error {
			calls, err := s.client.Semaphore("api/payments", 5, nil)
			if err != nil {
				return err
			}
			if err := s.holdLock(calls.Locker(1+(s.round+host)%3), 5*time.Second, time.Second); err != nil {
				return err
			}
			orders, err := recipes.NewOnce[string](s.client, "payments/capture", nil)
			if err != nil {
				return err
			}
			total, err := s.client.Counter("orders/total")
			if err != nil {
				return err
			}
			// All actors compute the same order ID for several seconds.
			order := fmt.Sprintf("order/%d", 4200+time.Now().Unix()/9)
			_, err = orders.Do(s.ctx, order, func(ctx context.Context, _ *recipes.Hold) (string, error) {
				retry.Sleep(ctx, s.jitter(4*time.Second))
				_, err := total.Add(ctx, 1)
				return "captured", err
			})
			return err
		}
	})
}

// schedulerActors take turns as the leader of an election.
func schedulerActors() []actor {
	return fleet("scheduler", "app", []string{"ctl-1", "ctl-2", "ctl-3"}, func(host int) func(sim) error {
		return func(s sim) error {
			e, err := election.New(s.client, "scheduler", &election.Options{Priority: 10 * ((host + 1) % 2)})
			if err != nil {
				return err
			}
			lead, err := e.Campaign(s.ctx, fmt.Sprintf("10.0.3.%d:7070", 11+host))
			if err != nil {
				return err
			}
			s.work(lead.Context(), 40*time.Second)
			if s.ctx.Err() != nil {
				return nil
			}
			err = lead.Resign(s.ctx)
			s.idle(3 * time.Second)
			return err
		}
	})
}

// webActors join a group and publish their load. The first one also updates a shared register.
func webActors() []actor {
	return fleet("web", "www", []string{"web-1", "web-2", "web-3", "web-4"}, func(host int) func(sim) error {
		type meta struct {
			Addr    string `json:"addr"`
			Version string `json:"version"`
			Load    int    `json:"load"`
		}
		return func(s sim) error {
			group, err := s.client.Group("web")
			if err != nil {
				return err
			}
			limits, err := recipes.NewRegister[map[string]any](s.client, "web/limits")
			if err != nil {
				return err
			}
			m := meta{fmt.Sprintf("10.0.1.%d:8080", 21+host), "1.14.2", 20}
			member, err := group.Join(s.ctx, m)
			if err != nil {
				return err
			}
			for range 8 {
				s.work(member.Context(), 5*time.Second)
				m.Load = 5 + s.random.IntN(90)
				if err := member.Update(s.ctx, m); err != nil {
					return err
				}
				if host > 0 || s.random.IntN(3) > 0 {
					continue
				}
				_, err = limits.Update(s.ctx, func(map[string]any) (map[string]any, error) {
					return map[string]any{"requests_per_second": 100 + 50*s.random.IntN(9), "burst": 40, "banned": []string{"203.0.113.9"}}, nil
				})
				if err != nil {
					return err
				}
			}
			err = member.Leave(s.ctx)
			s.idle(4 * time.Second)
			return err
		}
	})
}

const mailQueue = "mail/outgoing"

// mailActors produce and consume a work queue. Some deliveries fail.
func mailActors() []actor {
	senders := fleet("mailer", "mail", []string{"mail-1", "mail-2", "mail-3"}, func(int) func(sim) error {
		return func(s sim) error {
			queue, err := recipes.NewQueue[string](s.client, mailQueue, &recipes.QueueOptions{MaxAttempts: 2})
			if err != nil {
				return err
			}
			item, err := queue.Take(s.ctx)
			if err != nil {
				return err
			}
			s.work(item.Context(), 4*time.Second)
			switch {
			case s.ctx.Err() != nil:
				return nil
			case s.random.IntN(6) == 0:
				return item.Fail(s.ctx, 20*time.Second, recipes.Failure{Error: "mailbox full"})
			}
			return item.Ack(s.ctx)
		}
	})
	shop := actor{recipes.Owner{Program: "shop", Host: "app-1", PID: 3120, User: "app"}, func(s sim) error {
		queue, err := recipes.NewQueue[string](s.client, mailQueue, nil)
		if err != nil {
			return err
		}
		s.idle(1500 * time.Millisecond)
		dead, err := queue.DeadLetters(s.ctx)
		if err != nil {
			return err
		}
		if len(dead) > 2 { // simulate an operator who cleans up
			return queue.Remove(s.ctx, dead[0].ID)
		}
		if n, err := queue.Len(s.ctx); err != nil || n > 15 {
			return err
		}
		opts := &recipes.PutOptions{ID: fmt.Sprintf("order-%d", 4200+time.Now().UnixMilli()/700%5000)}
		switch s.random.IntN(5) {
		case 0:
			opts.Priority = 10
		case 1:
			opts.Delay = s.jitter(30 * time.Second)
		}
		_, err = queue.Put(s.ctx, "Your order has shipped", opts)
		return err
	}}
	return append(senders, shop)
}

// releaseActors count down a latch as hosts become ready for a release, and periodically set a barrier for deployments.
func releaseActors() []actor {
	ready := fleet("deploy-agent", "root", []string{"web-1", "web-2", "web-3"}, func(int) func(sim) error {
		return func(s sim) error {
			latch, err := s.client.Latch("release/1.14.3/ready", 6)
			if err != nil {
				return err
			}
			s.idle(12 * time.Second)
			left, err := latch.CountDown(s.ctx)
			if err != nil || left > 0 {
				return err
			}
			s.idle(10 * time.Second)
			return latch.Remove(s.ctx)
		}
	})
	gate := actor{recipes.Owner{Program: "change-gate", Host: "bastion-1", PID: 6011, User: "release-manager", Label: "maintenance window"}, func(s sim) error {
		barrier, err := s.client.Barrier("deploy/gate")
		if err != nil {
			return err
		}
		if err := barrier.Set(s.ctx); err != nil {
			return err
		}
		s.idle(40 * time.Second)
		if err := barrier.Lift(s.ctx); err != nil {
			return err
		}
		s.idle(10 * time.Second)
		return nil
	}}
	return append(ready, gate)
}

// batchActors synchronize the phases of a batch job with a double barrier.
func batchActors() []actor {
	return fleet("etl", "batch", []string{"worker-1", "worker-2", "worker-3", "worker-4"}, func(int) func(sim) error {
		return func(s sim) error {
			barrier, err := s.client.DoubleBarrier("etl/phase", 3)
			if err != nil {
				return err
			}
			crossing, err := barrier.Enter(s.ctx)
			if err != nil {
				return err
			}
			s.work(crossing.Context(), 8*time.Second)
			if s.ctx.Err() != nil {
				return nil
			}
			err = crossing.Leave(s.ctx)
			s.idle(3 * time.Second)
			return err
		}
	})
}

// ingestActors partition the shards of a stream. Each one periodically leaves and rejoins.
func ingestActors() []actor {
	return fleet("ingest", "app", []string{"stream-1", "stream-2", "stream-3"}, func(host int) func(sim) error {
		return func(s sim) error {
			p, err := s.client.Partition("stream/clicks", 16, &recipes.PartitionOptions{
				Member: fmt.Sprintf("stream-%d", host+1), Weight: 1 + host/2,
			})
			if err != nil {
				return err
			}
			ctx, leave := context.WithTimeout(s.ctx, s.jitter(time.Minute))
			defer leave()
			err = p.Run(ctx, func(ctx context.Context, _ *recipes.Shard) error {
				<-ctx.Done()
				return nil
			})
			s.idle(8 * time.Second)
			if ctx.Err() != nil {
				return nil // it left as planned
			}
			return err
		}
	})
}

// reportActors share a job that runs every 30 seconds.
func reportActors() []actor {
	return fleet("reporter", "app", []string{"app-2", "app-3"}, func(int) func(sim) error {
		return func(s sim) error {
			j, err := job.New(s.client, "reports/hourly", &job.Options{Every: 30 * time.Second, Rotate: true, Notify: ignoreEvent})
			if err != nil {
				return err
			}
			err = j.Run(s.ctx, func(ctx context.Context, _ *job.Run) error {
				retry.Sleep(ctx, s.jitter(9*time.Second))
				return ctx.Err()
			})
			if s.ctx.Err() != nil {
				return nil
			}
			return err
		}
	})
}

// gatewayActors share a rate limit, and take turns generating bursts of requests.
func gatewayActors() []actor {
	return fleet("gateway", "www", []string{"edge-1", "edge-2", "edge-3"}, func(host int) func(sim) error {
		return func(s sim) (err error) {
			limiter, err := ratelimit.New(s.client, "api/search", &ratelimit.Options{
				Config: ratelimit.Config{Rate: ratelimit.PerSecond(120), Burst: 240},
			})
			if err != nil {
				return err
			}
			defer func() {
				ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
				defer cancel()
				err = errors.Join(err, limiter.Close(ctx))
			}()
			for range 60 {
				wanted := 5 + s.random.IntN(15)
				if time.Now().Unix()/15%3 == int64(host) {
					wanted += 40
				}
				for range wanted {
					if _, err := limiter.Allow(s.ctx, ""); err != nil {
						return err
					}
				}
				retry.Sleep(s.ctx, 500*time.Millisecond)
				if s.ctx.Err() != nil {
					return nil
				}
			}
			return nil
		}
	})
}
