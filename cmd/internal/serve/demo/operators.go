package demo

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

const (
	frozenPrefix = "billing/"
	freezeFor    = 4 * time.Hour
)

func operator(role string, pid int) recipes.Owner {
	return recipes.Owner{Program: "lockctl", Host: "bastion-1", PID: pid, User: role}
}

// operatorActors fill the audit log with real actions.
func operatorActors() []actor {
	return []actor{
		{operator("release-manager", 7012), freezeBilling},
		{recipes.Owner{Program: "close-ledger", Host: "batch-1", PID: 2981, User: "batch"}, waitForUnfreeze},
		{operator("oncall", 7044), once(pauseMail)},
		{operator("oncall", 7051), once(requeueWebhook)},
		{operator("dba", 7090), once(breakMaintenance)},
	}
}

// once returns a step that performs an action and then waits for the demo to stop.
func once(action func(sim, *operate.Client) error) func(sim) error {
	return func(s sim) error {
		if err := action(s, operate.New(s.client)); err != nil {
			return err
		}
		<-s.ctx.Done()
		return nil
	}
}

// freezeBilling sets a freeze, and ends it when the demo stops, so that it does not block the user's own locks later.
func freezeBilling(s sim) error {
	_, err := s.client.Freeze(s.ctx, frozenPrefix, &recipes.FreezeOptions{Until: time.Now().Add(freezeFor), Reason: "month-end close"})
	if err == nil {
		retry.Sleep(s.ctx, freezeFor)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), cleanupTimeout)
	defer cancel()
	if _, err := s.client.Unfreeze(ctx, frozenPrefix, "the books are closed"); err != nil {
		s.logf(`the demo's freeze may remain; end it with "lockctl unfreeze %s": %v`, frozenPrefix, err)
	}
	return err
}

// waitForUnfreeze cycles through a lock that the freeze covers.
func waitForUnfreeze(s sim) error {
	return lockWorker{locks: []string{frozenPrefix + "ledger"}, hold: time.Second, pause: 3 * time.Second}.step(s)
}

func pauseMail(s sim, c *operate.Client) error {
	if err := c.Pause(s.ctx, mailQueue, recipes.PauseOptions{For: time.Minute, Reason: "switching to the new mail relay"}); err != nil {
		return err
	}
	s.idle(3 * time.Second)
	_, err := c.Resume(s.ctx, mailQueue, "the new relay accepts mail")
	return err
}

func requeueWebhook(s sim, c *operate.Client) error {
	queue, err := recipes.NewQueue[webhook](s.client, webhookQueue, nil)
	if err != nil {
		return err
	}
	for {
		s.idle(2 * time.Second)
		dead, err := queue.DeadLetters(s.ctx)
		if err != nil {
			return err
		}
		if len(dead) > 0 {
			_, err = c.Items(s.ctx, webhookQueue, recipes.ActRequeue, []string{dead[0].ID}, "checking whether the partner has recovered")
			return err
		}
	}
}

func breakMaintenance(s sim, c *operate.Client) error {
	const name = "db/orders/maintenance"
	s.idle(2 * time.Second)
	holder, err := s.awaitHolder(s.ctx, name)
	if err != nil {
		return err
	}
	return c.Break(s.ctx, name, holder, "it is slowing down checkout queries")
}
