package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

func init() {
	recipeSteps = append(recipeSteps, writeSharedLocks, writeValues, writeBarriers, writeQueue, writeResults, writeLimiters, writeJob)
}

func writeSharedLocks(c *recipes.Client) {
	must(must(c.RWMutex("read", nil)).RLock(ctx))
	pool := must(c.Semaphore("pool", 2, nil))
	must(pool.Acquire(ctx, 2))
	check(pool.SetLimit(ctx, 3))
	must(must(c.Group("web")).Join(ctx, map[string]string{"address": "10.0.0.7"}))
}

func writeValues(c *recipes.Client) {
	settings := must(recipes.NewRegister[string](c, "settings"))
	must(settings.Update(ctx, func(string) (string, error) { return "<grün>", nil }))
	observers["register"] = func() any { return must(settings.Get(ctx)) }
	must(must(recipes.NewCounter(c, "builds")).Add(ctx, 1<<53+1)) //nolint:staticcheck // v0.0.1 has no Client.Counter
}

func writeBarriers(c *recipes.Client) {
	must(must(c.Latch("ready", 3)).CountDown(ctx))
	check(must(c.Barrier("gate")).Set(ctx))
	must(must(c.DoubleBarrier("phase", 1)).Enter(ctx))
}

// newQueue returns a queue whose items are observed.
func newQueue(c *recipes.Client, name string, opts *recipes.QueueOptions) *recipes.Queue[string] {
	q := must(recipes.NewQueue[string](c, name, opts))
	observers["items "+name] = func() any { return append(must(q.List(ctx)), must(q.DeadLetters(ctx))...) }
	return q
}

// writeQueue leaves an item in each state.
func writeQueue(c *recipes.Client) {
	q := newQueue(c, "emails", &recipes.QueueOptions{MaxAttempts: 1})
	put := func(id string, opts recipes.PutOptions) {
		opts.ID = id
		must(q.Put(ctx, "to "+id, &opts))
	}
	put("dead", recipes.PutOptions{})
	check(must(q.Take(ctx)).Return(ctx, 0))
	put("delayed", recipes.PutOptions{Delay: time.Hour, Priority: 9})
	put("second", recipes.PutOptions{}) // the order of delivery is not that of the IDs
	put("last", recipes.PutOptions{})
	put("urgent", recipes.PutOptions{Priority: 2})

	q = newQueue(c, "claimed", nil) // beside another worker's claim, the order of delivery would be approximate
	put("claimed", recipes.PutOptions{Priority: 9})
	must(q.Take(ctx))
}

// writeResults uses the default of these releases, which is retention by count.
func writeResults(c *recipes.Client) {
	for _, name := range []string{"payments", strings.Repeat("n", 500)} { // the second name is too long for retention by age
		once := must(recipes.NewOnce[string](c, name, nil))
		for i := range 3 {
			recordResult(once, fmt.Sprint(i), fmt.Sprint("paid ", i))
		}
	}
}

func recordResult(once *recipes.Once[string], key, result string) {
	must(once.Do(ctx, key, func(context.Context, *recipes.Hold) (string, error) { return result, nil }))
}

var (
	// The budgets gain less than one token during a test.
	bucket = ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Burst: 10, Mode: ratelimit.Exact}
	window = ratelimit.Config{Rate: ratelimit.Rate{Tokens: 10, Per: time.Hour}, Policy: ratelimit.Window, Mode: ratelimit.Exact}
)

func writeLimiters(c *recipes.Client) {
	spend(c, "bucket", bucket, "", "ann")
	spend(c, "window", window, "", "ann")
	larger := bucket
	larger.Burst = 20
	must(ratelimit.Set(ctx, c, ratelimit.KeyName("bucket", "bob"), larger))
	spend(c, "bucket", bucket, "bob")
}

// spend takes four tokens of each key, and has a request for seven more rejected, unless the key has a larger budget.
func spend(c *recipes.Client, name string, config ratelimit.Config, keys ...string) {
	l := must(ratelimit.New(c, name, &ratelimit.Options{Config: config, Timeout: time.Minute}))
	for _, key := range keys {
		must(l.AllowN(ctx, key, 4))
		must(l.AllowN(ctx, key, 7))
	}
	check(l.Close(ctx))
}

func writeJob(c *recipes.Client) {
	runOneTick(c, "cleanup", func(*job.Run) error { return nil })
}

func runOneTick(c *recipes.Client, name string, work func(*job.Run) error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	j := must(job.New(c, name, &job.Options{Every: time.Second}))
	err := j.Run(ctx, func(_ context.Context, run *job.Run) error {
		defer cancel()
		return work(run)
	})
	if !errors.Is(err, context.Canceled) {
		check(err)
	}
	observers["job "+name] = func() any { return must(j.State(context.WithoutCancel(ctx))) }
}
