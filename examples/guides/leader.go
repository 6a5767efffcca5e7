package guides

import (
	"context"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
)

// runScheduler calls schedule whenever this replica is the leader, until ctx is canceled.
func runScheduler(ctx context.Context, client *recipes.Client, address string, schedule func(context.Context, uint64) error) error {
	scheduler, err := election.New(client, "scheduler", nil)
	if err != nil {
		return err
	}
	return election.Run(ctx, scheduler, func(ctx context.Context, lead *election.Lead) error {
		// ctx is canceled if this replica loses leadership.
		return schedule(ctx, lead.Term())
	}, &election.RunOptions{Value: address, Again: true})
}

// followLeader calls setTarget with the leader's address, or with "" if there is none.
func followLeader(ctx context.Context, scheduler *election.Election, setTarget func(address string)) error {
	for view, err := range scheduler.Observe(ctx) {
		if err != nil {
			return err
		}
		if view.State == election.Led {
			setTarget(view.Leader.Value)
		} else {
			setTarget("") // there is no leader, or the backend is unreachable
		}
	}
	return ctx.Err()
}
