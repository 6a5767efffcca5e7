package permtest

import (
	"context"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/recipes"
)

// leaseSteps has what each use does with a lease client.
var leaseSteps = map[permission.Use]func(*env){
	permission.Locks: useLeases, permission.Notifications: useLeases, permission.Elections: electOnLeases, permission.Detached: detachLease,
	permission.Break: breakLease, permission.View: viewLeases, permission.Prune: pruneLeases,
}

func (e *env) leaseUser() *recipes.LeaseClient  { return e.tested.(*recipes.LeaseClient) }
func (e *env) leaseAdmin() *recipes.LeaseClient { return e.helper.(*recipes.LeaseClient) }

func (e *env) leaseAsAdmin() *recipes.Hold {
	return must(must(e.leaseAdmin().Mutex(e.object(), nil)).Lock(e.ctx))
}

func useLeases(e *env) {
	m := must(e.leaseUser().Mutex(e.object(), nil))
	check(cycle(e.ctx, m, nil))
	hold := e.leaseAsAdmin()
	must(e.leaseUser().Inspect(e.ctx, e.object()))
	waiter := e.start(func(ctx context.Context) error { return cycle(ctx, m, nil) })
	check(hold.Unlock(e.ctx))
	waiter.wait()
}

func electOnLeases(e *env) {
	check(must(must(election.NewOnLeases(e.leaseUser(), e.object(), nil)).Campaign(e.ctx, "a")).Resign(e.ctx))
}

func detachLease(e *env) {
	hold := must(e.leaseUser().AcquireDetached(e.ctx, e.object(), time.Hour, nil))
	must(e.leaseUser().RenewDetached(e.ctx, hold.Key, time.Hour))
	must(e.leaseUser().ReleaseDetached(e.ctx, hold.Key))
}

func breakLease(e *env) {
	e.leaseAsAdmin()
	check(e.leaseUser().BreakNow(e.ctx, e.object(), must(e.leaseUser().Inspect(e.ctx, e.object())).Entries[0]))
}

func viewLeases(e *env) {
	hold, mine := e.leaseAsAdmin(), recipes.Filter{Prefix: e.object()}
	require.Len(e.t, must(e.leaseUser().Objects(e.ctx, mine)), 1)
	require.Len(e.t, must(e.leaseUser().Inspect(e.ctx, e.object())).Entries, 1)
	watchRelease(e, e.leaseUser().Watch(e.ctx, mine), hold)
}

func pruneLeases(e *env) {
	check(e.leaseAsAdmin().Unlock(e.ctx))
	must(e.leaseUser().Prune(e.ctx, &recipes.PruneOptions{NoOldClients: true}))
}
