package main

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb"
)

func init() {
	lockSteps = append(lockSteps, writeHoldWithID)
	recipeSteps = append(recipeSteps, writeRecords, writeBuild, writeSecondFreeze, writeBulk)
	finalSteps = append([]func(*recipes.Client){enqueue}, finalSteps...)
	historySteps = append(historySteps, observeCoverage)
}

func writeHoldWithID(l locks) {
	acquireDetached(l, "pipeline", &recipes.DetachedOptions{ID: "run-7"})
}

func writeBuild(c *recipes.Client) {
	check(must(must(c.Mutex("deploy", &recipes.MutexOptions{Build: 7})).Lock(ctx)).Unlock(ctx))
	observers["build"] = func() any { return must(c.LatestBuild(ctx, "deploy")) }
}

func writeSecondFreeze(c *recipes.Client) {
	must(c.Freeze(ctx, "frozen/", &recipes.FreezeOptions{Reason: "incident"}))
}

func numberedItems(n int) (items []recipes.PutItem[string]) {
	for i := range n {
		items = append(items, recipes.PutItem[string]{Value: fmt.Sprint(i)})
	}
	return items
}

func writeBulk(c *recipes.Client) {
	must(newQueue(c, "bulk", nil).PutMany(ctx, numberedItems(150)))
}

// writeRecords closes its own client, whose background sweep would change the state after the observations.
func writeRecords(*recipes.Client) {
	c := fullDialers[scheme()](os.Args[2])
	defer func() { check(c.Close()) }()
	once := must(recipes.NewOnce[string](c, "requests", &recipes.OnceOptions{Retention: 24 * time.Hour}))
	for i := range 3 {
		must(once.DoWithFingerprint(ctx, fmt.Sprint(i), []byte("body"), func(context.Context, *recipes.Hold) (string, error) {
			return fmt.Sprint("paid ", i), nil
		}))
	}
}

// enqueue adds items in a SQL transaction. On MySQL, they are staged until a client polls.
func enqueue(c *recipes.Client) {
	driver, source := scheme(), os.Args[2]
	source, _, _ = strings.Cut(source, "?")
	switch driver {
	case "postgres":
		driver = "pgx"
	case "mysql":
		source = strings.NewReplacer("mysql://root@", "root@tcp(", "/", ")/").Replace(source)
	case "sqlite":
		source = "file:" + strings.TrimPrefix(source, "sqlite:") + "?_pragma=busy_timeout(60000)&_txlock=immediate"
	default:
		return
	}
	tx := must(must(sql.Open(driver, source)).Begin())
	must(sqldb.Enqueue(ctx, tx, must(recipes.NewQueue[string](c, "enqueued", nil)), numberedItems(3)...))
	check(tx.Commit())
}

// allTime includes everything that the writer has recorded.
var allTime = record.Period{From: time.Unix(0, 0), Until: time.Now().Add(24 * time.Hour)}

func observeCoverage(h history, _ *recipes.Client) {
	observers["coverage"] = func() any { return must(h.Coverage(ctx, "prod", allTime)) }
}
