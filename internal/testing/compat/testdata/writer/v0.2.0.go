package main

import (
	"context"
	"os"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/recipes"
)

func init() {
	recipeSteps = append(recipeSteps, writeShadowLimiter, writeCancellation)
	historySteps = append(historySteps, writeDeadlock)
}

func writeShadowLimiter(c *recipes.Client) {
	shadow := bucket
	shadow.Shadow = true
	spend(c, "shadow", shadow, "")
}

func writeCancellation(c *recipes.Client) {
	_, _, err := c.CancelDetached(ctx, "run-8", "pipeline")
	check(err)
}

// writeDeadlock has two clients wait for each other's lock until the writer exits.
func writeDeadlock(h history, c *recipes.Client) {
	other := must(etcd.Dial(ctx, os.Args[2], nil))
	a, b := must(must(c.Mutex("a", nil)).Lock(ctx)), must(must(other.Mutex("b", nil)).Lock(ctx))
	wait := func(ctx context.Context, c *recipes.Client, name string) { must(must(c.Mutex(name, nil)).Lock(ctx)) }
	go wait(a.Context(), c, "b")
	go wait(b.Context(), other, "a")
	await(func() bool { return len(must(h.Deadlocks(ctx, "prod", allTime))) > 0 })
	observers["deadlocks"] = func() any { return must(h.Deadlocks(ctx, "prod", allTime)) }
}
