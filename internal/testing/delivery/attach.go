package delivery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

// An attacher is a client that can attach work to a detached hold.
type attacher interface {
	attach(ctx context.Context, key recipes.HoldKey) (recipes.Held, error)
}

func (c *queueClient) attach(ctx context.Context, key recipes.HoldKey) (recipes.Held, error) {
	return c.AttachDetached(ctx, key, time.Hour)
}

// Fenced is like [leasetest.Fenced], and makes RunLeases also test attached work.
func Fenced(c *recipes.LeaseClient) leasetest.Client {
	return attachingClient[*recipes.Hold]{leasetest.Fenced(c).(adaptedClient), c.AttachDetached}
}

// Unfenced is like Fenced, for a client without fencing tokens.
func Unfenced(c *recipes.UnfencedClient) leasetest.Client {
	return attachingClient[*recipes.UnfencedHold]{leasetest.Unfenced(c).(adaptedClient), c.AttachDetached}
}

// An adaptedClient has the methods of the clients from package leasetest that this package uses.
type adaptedClient interface {
	leasetest.Client
	detachtest.Client
	SetTargetTTL(ttl time.Duration)
}

type attachingClient[H recipes.Held] struct {
	adaptedClient
	attachDetached func(context.Context, recipes.HoldKey, time.Duration) (H, error)
}

func (c attachingClient[H]) attach(ctx context.Context, key recipes.HoldKey) (recipes.Held, error) {
	return c.attachDetached(ctx, key, time.Hour)
}

// An attachedWork may be relied on until its context ends, even if another client releases the hold.
type attachedWork struct {
	recipes.Held
	hold *detachedHold
}

func (w attachedWork) holdKey() recipes.HoldKey { return w.hold.key }

// Unlock accepts the loss of a hold that its owner has released while a fault delayed the call.
func (w attachedWork) Unlock(ctx context.Context) error {
	if err := w.Held.Unlock(ctx); !errors.Is(err, recipes.ErrLost) || !w.hold.ending.Load() {
		return err
	}
	return nil
}

var errTooLate = errors.New("the hold has been released")

// attach attaches work to the detached hold of owner. That may fail if a fault delays it until the hold has been released.
func (a *actor) attach(owner string) {
	_, h := a.holdOf(owner)
	if h == nil {
		return
	}
	c, _ := a.client.detacher()
	a.acquire(exclusive, func(ctx context.Context) (recipes.Held, error) {
		work, err := c.(attacher).attach(ctx, h.key)
		if errors.Is(err, recipes.ErrLost) && h.ending.Load() {
			err = fmt.Errorf("%w: %w", errTooLate, err)
		}
		return attachedWork{work, h}, err
	}, errTooLate)
	<-a.current.Load().done
}
