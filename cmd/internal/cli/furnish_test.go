package cli

import (
	"context"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/recipes"
)

// scriptFurnish implements "furnish", which creates objects of various kinds through the Go API, and keeps their
// participants alive until the script ends.
func scriptFurnish(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) > 0 {
		ts.Fatalf("usage: furnish")
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	b, err := backend.Parse(ts.Getenv("LOCKCTL_BACKEND"))
	ts.Check(err)
	conn, err := b.Open(ctx, backend.Options{Owner: recipes.Owner{Program: "app", Host: "web-1", PID: 7, User: "ann", Label: "here"}})
	ts.Check(err)
	c := conn.Recipes
	scriptCtx, stop := context.WithCancel(context.Background())
	ts.Defer(func() {
		stop()
		c.Close()
	})
	check := func(_ any, err error) { ts.Check(err) }

	semaphore, err := c.Semaphore("f/pool", 5, nil)
	ts.Check(err)
	check(semaphore.Acquire(ctx, 2))

	group, err := c.Group("f/web")
	ts.Check(err)
	check(group.Join(ctx, map[string]string{"addr": "10.0.0.1"}))

	// The queue has a dead letter, a claimed item, a delayed item and a waiting worker.
	q, err := recipes.NewQueue[string](c, "f/mail", &recipes.QueueOptions{MaxAttempts: 1})
	ts.Check(err)
	check(q.Put(ctx, "value of dead-1", &recipes.PutOptions{ID: "dead-1"}))
	dead, err := q.Take(ctx)
	ts.Check(err)
	ts.Check(dead.Return(ctx, 0))
	check(q.Put(ctx, "value of taken-1", &recipes.PutOptions{ID: "taken-1"}))
	check(q.Take(ctx))
	check(q.Put(ctx, "value of delayed-1", &recipes.PutOptions{ID: "delayed-1", Delay: time.Hour, Priority: 3}))
	go func() { _, _ = q.Take(scriptCtx) }()

	counter, err := c.Counter("f/builds")
	ts.Check(err)
	check(counter.Add(ctx, 42))

	latch, err := c.Latch("f/ready", 3)
	ts.Check(err)
	check(latch.CountDown(ctx))

	barrier, err := c.Barrier("f/frozen")
	ts.Check(err)
	ts.Check(barrier.Set(ctx))

	// Two participants enter the double barrier, and the third waits for the next round.
	double, err := c.DoubleBarrier("f/phase", 2)
	ts.Check(err)
	for range 3 {
		go func() { _, _ = double.Enter(scriptCtx) }()
	}

	// One operation has completed, and another is in progress.
	once, err := recipes.NewOnce[string](c, "f/pay", nil)
	ts.Check(err)
	check(once.Do(ctx, "order/1", func(context.Context, *recipes.Hold) (string, error) { return "paid", nil }))
	go func() {
		_, _ = once.Do(scriptCtx, "order/2", func(ctx context.Context, _ *recipes.Hold) (string, error) {
			<-ctx.Done()
			return "", ctx.Err()
		})
	}()
}
