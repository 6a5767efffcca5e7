package job_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// The examples use the in-memory store. They work unchanged with etcd.Dial or zk.Dial in place of
// memory.Open.
func client() *recipes.Client {
	c, err := memory.Open(memory.NewServer(), nil)
	if err != nil {
		log.Fatal(err)
	}
	return c
}

// This job runs every second in a single process, no matter how many processes call Run.
func ExampleJob_Run() {
	c := client()
	defer c.Close()
	j, err := job.New(c, "cleanup", &job.Options{Every: time.Second, Delivery: job.AtLeastOnce})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background()) // in a server, cancel on shutdown
	err = j.Run(ctx, func(ctx context.Context, run *job.Run) error {
		// Return when ctx is done. Use run.Tick as an idempotency key, and pass run.Token to the
		// resources that the run modifies.
		fmt.Println("whole seconds:", run.Tick.Nanosecond() == 0, "attempt:", run.Attempt)
		cancel()
		return nil
	})
	fmt.Println(errors.Is(err, context.Canceled))
	s, err := j.State(context.Background())
	fmt.Println(s.Schedule, s.Last.Outcome, s.Next.Sub(s.Completed), err)
	// Output:
	// whole seconds: true attempt: 1
	// true
	// @every 1s completed 1s <nil>
}

func ExampleOptions() {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		log.Fatal(err)
	}
	nightly := job.Options{
		Cron: "30 2 * * *", Location: berlin, // runs once a night, even at a daylight saving transition
		Delivery: job.AtLeastOnce, MaxAttempts: 5,
		Missed: job.RunOnce, // if every process was down overnight, run once in the morning
	}
	fmt.Println(nightly.Validate())
	fmt.Println(job.Options{Cron: "30 2 * *"}.Validate())
	// Output:
	// <nil>
	// invalid input: Options.Cron "30 2 * *": expected 5 to 6 fields, found 4: [30 2 * *]
}
