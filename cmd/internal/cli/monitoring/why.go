package monitoring

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// maxProbes limits the holders of a shared lock or semaphore that "why" probes.
const maxProbes = 32

// NewWhyCommand returns "lockctl why".
func NewWhyCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "why NAME",
		Short: "Explain what blocks a lock or job",
		Long: `Explain everything that blocks a name: the holder and what it is waiting for, a deadlock, a freeze,
a full semaphore, a pause, an idle job that owns the lock, or a holder that does not respond
or has not started.

To find out whether a holder is still alive, lockctl sends it a probe through the backend, and
waits for up to 2 seconds (7 on PostgreSQL and MySQL). That needs write access.

The exit code is 0 whether or not the name is blocked.`,
		Example: `  lockctl why deploy/production
  lockctl why deploy/production -o json`,
		Args: cmdline.NameArgs(1, 1),
		RunE: cmdrun.WithConnector(env, backend.ConnectAny, backend.WhileResponsive, func(ctx context.Context, c *backend.Conn, args []string) error {
			why, err := investigate(ctx, c, args[0])
			if err != nil {
				return err
			}
			return output.WriteWhy(env, output.NewHeader(c, args[0]), why)
		}),
	}
}

// investigate collects what blocks a name.
func investigate(ctx context.Context, c *backend.Conn, name string) (why output.Why, err error) {
	if c.Recipes == nil {
		why.Lock, err = c.Client.Inspect(ctx, name)
		return why, err
	}
	why.Queued = true
	others := recipes.Filter{
		Name: name, SummarizeAbove: recipes.LargeQueue,
		Kinds: []recipes.Kind{recipes.KindQueue, recipes.KindBarrier, recipes.KindLatch, recipes.KindLimiter},
	}
	why.Others, err = c.Recipes.Objects(ctx, others)
	if err != nil {
		return why, err
	}
	why.Explanation, err = c.Recipes.Explain(ctx, name)
	if err != nil {
		return why, err
	}
	confirmAt := time.Now().Add(confirmDelay)
	why.Silent, why.Unknown = probeHolders(ctx, c.Recipes, why.Lock)
	first, unstarted := problems.Unstarted(why.Lock)
	if len(why.Silent) == 0 && !unstarted {
		return why, ctx.Err()
	}
	// A holder that has exited in the meantime does not respond either, and every handoff takes a moment.
	if err := retry.Sleep(ctx, time.Until(confirmAt)); err != nil {
		return why, err
	}
	why.Explanation, err = c.Recipes.Explain(ctx, name)
	if e, still := problems.Unstarted(why.Lock); unstarted && still && e.ID == first.ID {
		why.Unstarted = &e
	}
	why.Silent = slices.DeleteFunc(why.Silent, func(silent recipes.Entry) bool {
		return !slices.ContainsFunc(why.Lock.Holders(), func(e recipes.Entry) bool { return e.ID == silent.ID })
	})
	return why, err
}

// probeHolders returns the holders that do not respond, and those that cannot be probed.
func probeHolders(ctx context.Context, client *recipes.Client, lock recipes.Object) (silent, unknown []recipes.Entry) {
	holders := lock.Holders()[:min(lock.Holding, maxProbes)]
	responded, errs := make([]bool, len(holders)), make([]error, len(holders))
	var wg sync.WaitGroup
	for i, e := range holders {
		wg.Go(func() { responded[i], errs[i] = client.Probe(ctx, lock.Name, e) })
	}
	wg.Wait()
	for i, e := range holders {
		switch {
		case e.IsDetached(), e.IsDetachedWaiter(): // it is not meant to renew
		case errs[i] != nil:
			unknown = append(unknown, e)
		case !responded[i]:
			silent = append(silent, e)
		}
	}
	return silent, unknown
}
