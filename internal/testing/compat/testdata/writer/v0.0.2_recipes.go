package main

import (
	"time"

	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

func init() {
	leaseDialers["k8s"] = func(url string) locks { return leases(k8s.Dial(ctx, url, nil)) }
	recipeSteps = append(recipeSteps, writePausedQueue, writeAuditEntry, writeRejections)
}

func writePausedQueue(c *recipes.Client) {
	q := newQueue(c, "paused", nil)
	must(q.Put(ctx, "to ann", &recipes.PutOptions{ID: "failed"}))
	check(must(q.Take(ctx)).Fail(ctx, 0, recipes.Failure{Error: "mailbox full", Output: "552\n"}))
	check(q.Pause(ctx, &recipes.PauseOptions{For: time.Hour, Reason: "maintenance"}))
}

func auditEntry() recipes.Act {
	return recipes.Act{
		Do: recipes.ActLimit, Kind: recipes.KindSemaphore, Name: "pool", Before: "2", After: "3", Reason: "more workers",
		By: recipes.Owner{Program: "deploy", Host: "ci", PID: 7, User: "ann", Label: "grün", Link: "https://ci.example.com/7"},
		At: time.Now(),
	}
}

func writeAuditEntry(c *recipes.Client) {
	check(c.NoteAct(ctx, auditEntry()))
	observers["audit log"] = func() any { return must(c.Acts(ctx)) }
}

func writeRejections(c *recipes.Client) {
	check(ratelimit.NoteRefused(ctx, c, "bucket", "eve", 3))
	observers["rejected keys"] = func() any {
		return must(ratelimit.LookRefused(ctx, c, "bucket")) //nolint:staticcheck // v0.0.2 has no TopRefused
	}
}
