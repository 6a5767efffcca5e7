package problems

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestNearlyFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, err := memory.Open(memory.NewServer(), &memory.Options{Client: recipes.ClientOptions{Owner: recipes.Owner{Program: "api", Host: "web", PID: 7}}})
		require.NoError(t, err)
		defer c.Close()
		once, err := recipes.NewOnce[int](c, "payments", &recipes.OnceOptions{MaxKeys: 10})
		require.NoError(t, err)
		add := func(i, maxItems int) {
			queue, err := recipes.NewQueue[int](c, "mails", &recipes.QueueOptions{MaxItems: maxItems})
			require.NoError(t, err)
			_, err = queue.Put(ctx, i, nil)
			require.NoError(t, err)
			_, err = once.Do(ctx, fmt.Sprint(i), func(context.Context, *recipes.Hold) (int, error) { return i, nil })
			require.NoError(t, err)
		}
		texts := func() (all []string) {
			time.Sleep(time.Second)
			objects, err := c.Objects(ctx, recipes.Filter{})
			require.NoError(t, err)
			for _, p := range Evaluate(Defaults(), Source{}, objects, time.Now()) {
				all = append(all, p.Rule+" "+p.Name+": "+p.Text)
			}
			return all
		}
		for i := range 9 {
			require.Empty(t, texts())
			add(i, 10)
		}
		require.Contains(t, texts(), "nearly-full mails: has 9 of 10 items; puts fail at the limit, so add workers, remove dead letters or raise the limit")

		time.Sleep(10 * time.Minute)
		add(9, 100)
		go c.ReportUsage(ctx, "sessions", func() recipes.Usage { return recipes.Usage{Used: 95, Limit: 100, Unit: "holds and waits"} })
		require.ElementsMatch(t, []string{
			"nearly-full payments: has 9 of 10 results; new keys fail at the limit, so raise OnceOptions.MaxKeys or lower Retention",
			"nearly-full lockctl/nearly-full/sessions: process api@web:7 uses 95 of 100 holds and waits; " +
				"its calls fail at the limit, so raise the limit or spread the load over more clients",
		}, texts())
	})
}
