package serve

import (
	"context"
	"slices"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/recipes"
)

// waiterRenewals is the lowest possible rate of renewals per TTL. Most stores have a session for each waiter, and no work
// depends on it.
const waiterRenewals = 4

// checkLockAPI checks that --lock-api, if it is set, can serve a backend. It warns about those that it cannot serve.
func checkLockAPI(env *cmdutil.Env, o ConsoleOptions, backends []backend.Backend) error {
	if !o.LockAPI {
		return nil
	}
	const problem = "--lock-api does not support %s, because %s has no wait queues"
	unsupported := slices.DeleteFunc(slices.Clone(backends), supportsLockAPI)
	if len(unsupported) == len(backends) {
		return cmdutil.UsageErrorf(problem+`; choose a store with all recipes from "lockctl backends"`, backends[0].Name(), backends[0].Store.Name)
	}
	for _, b := range unsupported {
		env.Logf("warning: "+problem, b.Name(), b.Store.Name)
	}
	return nil
}

func supportsLockAPI(b backend.Backend) bool { return b.Supports(backend.Recipes) }

// enableLockAPI makes the console serve the lock API for shown through the result of chooseWritable, if the store supports it.
func enableLockAPI(shown *console.Backend, monitored backend.Backend, candidates []backend.Backend) {
	if !supportsLockAPI(monitored) {
		return
	}
	shown.LockAPI = func(ctx context.Context) (*recipes.Client, error) {
		b, err := chooseWritable(ctx, monitored, candidates)
		if err != nil {
			return nil, err
		}
		c, err := b.Open(ctx, backend.Options{Require: backend.Recipes, RenewalsPerTTL: waiterRenewals})
		if err != nil {
			return nil, err
		}
		return c.Recipes, nil
	}
}
