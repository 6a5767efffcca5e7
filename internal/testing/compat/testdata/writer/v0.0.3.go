package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

func init() {
	fullDialers["postgres"] = func(url string) *recipes.Client { return must(postgres.DialRecipes(ctx, url, nil)) }
	fullDialers["mysql"] = func(url string) *recipes.Client { return must(mysql.DialRecipes(ctx, url, nil)) }
	fullDialers["sqlite"] = func(url string) *recipes.Client { return must(sqlite.DialRecipes(ctx, url, nil)) }
	fullDialers["redis"] = func(url string) *recipes.Client { return must(redis.DialRecipes(ctx, url, nil)) }
	describe = func(o recipes.Object) any { return o }
	lockSteps = append(lockSteps, writeDetachedHold)
	recipeSteps = append(recipeSteps, writeFreeze, writeHoldTimes, writePausedJob)
	finalSteps = append(finalSteps, writeJournal)
	historySteps = append(historySteps, awaitRollups)
}

func acquireDetached(l locks, name string, opts *recipes.DetachedOptions) {
	type detacher interface {
		AcquireDetached(context.Context, string, time.Duration, *recipes.DetachedOptions) (recipes.DetachedHold, error)
	}
	hold, err := l.client.(detacher).AcquireDetached(ctx, name, time.Hour, opts)
	if !errors.Is(err, errors.ErrUnsupported) { // as on DynamoDB, Kubernetes, and ZooKeeper before v0.1.0
		report.Issued[name] = must(hold, err).Key.String()
	}
}

func writeDetachedHold(l locks) {
	acquireDetached(l, "detached", &recipes.DetachedOptions{Label: "release 7"})
}

func writeFreeze(c *recipes.Client) {
	must(c.Freeze(ctx, "frozen/", &recipes.FreezeOptions{Until: time.Now().Add(time.Hour), Reason: "month end"}))
	observers["freezes"] = func() any { return must(c.Freezes(ctx)) }
}

func writeHoldTimes(c *recipes.Client) {
	for range 5 {
		check(c.NoteHoldTime(ctx, "held/grün 100%", 10*time.Hour))
	}
}

func writePausedJob(c *recipes.Client) {
	runOneTick(c, "reports", func(run *job.Run) error {
		run.Report(3, "disk full\n")
		return errors.New("the report failed")
	})
	check(job.Pause(ctx, c, "reports", &job.PauseOptions{Reason: "maintenance"}))
	observers["runs reports"] = func() any { return must(job.Inspect(ctx, c, "reports")).Recent() }
}

// writeJournal makes the register of a Once large, so that the next second's results are only in the journal.
func writeJournal(c *recipes.Client) {
	once := must(recipes.NewOnce[string](c, "journaled", nil))
	recordResult(once, "large", strings.Repeat(".", 10<<10))
	for i := range 5 {
		recordResult(once, fmt.Sprint(i), fmt.Sprint("paid ", i))
	}
}

func awaitRollups(h history, _ *recipes.Client) {
	await(func() (found bool) {
		check(h.db.QueryRow("SELECT EXISTS (SELECT 1 FROM lockctl_segments)").Scan(&found))
		return found
	})
}
