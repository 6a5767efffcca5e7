package demo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	nightlyJob   = "reports/nightly-export"
	webhookQueue = "webhooks/outgoing"
)

// Rules returns the default rules with lower thresholds for the demo's failing job and stuck lock, which would otherwise
// take minutes or hours to become problems.
func Rules() []problems.Rule {
	exceptions := map[problems.Condition][]problems.Exception{
		problems.JobFailed: {{Names: []string{nightlyJob}, LongerThan: time.Second}},
		problems.Held:      {{Names: []string{schemaLock}, LongerThan: 30 * time.Second}},
	}
	rules := problems.Defaults()
	for i, r := range rules {
		rules[i].Except = exceptions[r.When]
	}
	return rules
}

// nightlyActor runs a nightly job whose last runs have failed. To give the job past runs, it first uses a fast schedule.
// A manual run succeeds, so that a user can try "Run now".
func nightlyActor() actor {
	return actor{recipes.Owner{Program: "export-orders", Host: "batch-1", PID: 2750, User: "batch"}, func(s sim) error {
		const successes, failures = 4, 2
		runs := 0
		past, done := context.WithCancel(s.ctx)
		defer done()
		work := func(ctx context.Context, run *job.Run) error {
			runs++
			if runs == successes+failures {
				done() // Options.Finish lets this run end
			}
			retry.Sleep(ctx, s.jitter(500*time.Millisecond))
			return exportOrders(run, runs <= successes || run.Manual != nil)
		}
		if err := s.runJob(past, &job.Options{Every: time.Second, Finish: time.Second}, work); err != nil {
			return err
		}
		return s.runJob(s.ctx, &job.Options{Cron: "0 3 * * *"}, work)
	}}
}

// ignoreEvent keeps simulated failures out of the log.
func ignoreEvent(job.Event) {}

// runJob runs the nightly job until ctx is done, which is not an error.
func (s sim) runJob(ctx context.Context, opts *job.Options, work func(context.Context, *job.Run) error) error {
	opts.Notify = ignoreEvent
	j, err := job.New(s.client, nightlyJob, opts)
	if err != nil {
		return err
	}
	if err := j.Run(ctx, work); ctx.Err() == nil {
		return err
	}
	return nil
}

// exportOrders reports the exit code and the standard error output of a run, as "lockctl job" does for a command.
func exportOrders(run *job.Run, succeed bool) error {
	day := run.Tick.AddDate(0, 0, -1).Format(time.DateOnly)
	output := fmt.Sprintf("exporting the orders of %s from db-2:5432/orders\nwrote 48211 rows to /var/tmp/orders-%[1]s.csv.gz\n", day)
	if succeed {
		run.Report(0, output+fmt.Sprintf("uploaded orders-%s.csv.gz to warehouse-1:/srv/import (12.4 MiB)\n", day))
		return nil
	}
	run.Report(3, output+fmt.Sprintf(`rsync: [receiver] write failed on "/srv/import/orders-%s.csv.gz": No space left on device (28)
rsync error: error in file IO (code 11) at receiver.c(381) [receiver=3.2.7]
export-orders: the upload to warehouse-1 failed after 3 attempts
`, day))
	return errors.New("exit code 3")
}

// A webhook is the payload of an item in webhookQueue.
type webhook struct {
	URL   string `json:"url"`
	Event string `json:"event"`
	Order int    `json:"order"`
}

// webhookActors leave a few dead letters in a work queue. A requeued item is delivered.
func webhookActors() []actor {
	return fleet("webhook-sender", "app", []string{"app-2"}, func(int) func(sim) error {
		failed := map[int]bool{} // by order
		return func(s sim) error {
			queue, err := recipes.NewQueue[webhook](s.client, webhookQueue, &recipes.QueueOptions{MaxAttempts: 1})
			if err != nil {
				return err
			}
			if s.round == 0 {
				if err := putWebhooks(s.ctx, queue, failed); err != nil {
					return err
				}
			}
			item, err := queue.Take(s.ctx)
			if err != nil {
				return err
			}
			if !failed[item.Value.Order] {
				return item.Ack(s.ctx)
			}
			delete(failed, item.Value.Order)
			return item.Fail(s.ctx, 0, recipes.Failure{
				Error:  "the receiver responded with 503 Service Unavailable",
				Output: "POST " + item.Value.URL + "\nHTTP/1.1 503 Service Unavailable\nRetry-After: 3600\n\nupstream connect error\n",
			})
		}
	})
}

// putWebhooks adds items until there are enough dead letters, counting those of earlier runs. It marks them in failed.
func putWebhooks(ctx context.Context, queue *recipes.Queue[webhook], failed map[int]bool) error {
	const deadLetters = 4
	dead, err := queue.DeadLetters(ctx)
	for i := len(dead); i < deadLetters && err == nil; i++ {
		failed[7300+i] = true
		_, err = queue.Put(ctx, webhook{"https://partner.example.com/hooks/orders", "order.shipped", 7300 + i}, nil)
	}
	return err
}
