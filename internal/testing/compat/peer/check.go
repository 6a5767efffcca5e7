package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// expect returns err, or an error if got differs from the stored value.
func expect[T comparable](got, want T, err error) error {
	if err == nil && got != want {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return err
}

// expectHeld returns an error unless err is ErrHeld.
func expectHeld[H any](_ H, err error) error {
	if errors.Is(err, recipes.ErrHeld) {
		return nil
	}
	return fmt.Errorf("want ErrHeld, got: %w", err)
}

// check verifies the objects that another process has stored and still holds.
func (b *backend) check(ctx context.Context) error {
	steps := []step{
		{"mutex", func() error {
			return expectHeld(b.lock(ctx, "v1/mutex", true))
		}},
		{"election", func() error {
			if b.election == nil {
				return nil
			}
			e, err := b.election("v1/leader")
			if err != nil {
				return err
			}
			leader, err := e.Leader(ctx)
			return expect(leader.Value, "10.0.0.7", err)
		}},
	}
	if b.client != nil {
		steps = append(steps, b.checkMore(ctx)...)
	}
	return run(steps)
}

func (b *backend) checkMore(ctx context.Context) []step {
	return slices.Concat(b.checkLocks(ctx), b.checkValues(ctx), b.checkOthers(ctx))
}

func (b *backend) checkLocks(ctx context.Context) []step {
	c := b.client
	return []step{
		{"reader", func() error {
			m, err := c.RWMutex("v1/rw", nil)
			if err != nil {
				return err
			}
			hold, err := m.TryRLock(ctx)
			if err != nil {
				return err
			}
			return errors.Join(expectHeld(m.TryLock(ctx)), hold.Unlock(ctx))
		}},
		{"semaphore", func() error {
			m, err := c.Semaphore("v1/pool", 0, nil)
			if err != nil {
				return err
			}
			if err := expectHeld(m.TryAcquire(ctx, 2)); err != nil {
				return err
			}
			hold, err := m.TryAcquire(ctx, 1)
			if err != nil {
				return err
			}
			return hold.Unlock(ctx)
		}},
	}
}

func (b *backend) checkValues(ctx context.Context) []step {
	c := b.client
	return []step{
		{"register", func() error {
			r, err := recipes.NewRegister[settings](c, "v1/settings")
			if err != nil {
				return err
			}
			v, err := r.Get(ctx)
			return expect(v.Value, sampleSettings, err)
		}},
		{"counter", func() error {
			n, err := recipes.NewCounter(c, "v1/builds") //nolint:staticcheck // also built against releases without Client.Counter
			if err != nil {
				return err
			}
			sum, err := n.Add(ctx, 1)
			return expect(sum, 43, err)
		}},
		{"queue", func() error {
			q, err := recipes.NewQueue[settings](c, "v1/mails", nil)
			if err != nil {
				return err
			}
			item, err := q.Take(ctx)
			if err != nil {
				return err
			}
			return errors.Join(expect(item.Value, sampleSettings, nil), expect(item.ID(), "first", nil), item.Ack(ctx))
		}},
		{"once", func() error {
			o, err := recipes.NewOnce[string](c, "v1/payments", nil)
			if err != nil {
				return err
			}
			result, err := o.Do(ctx, "order/1", func(context.Context, *recipes.Hold) (string, error) { return "paid again", nil })
			return expect(result, "paid", err)
		}},
	}
}

func (b *backend) checkOthers(ctx context.Context) []step {
	c := b.client
	return []step{
		{"group", func() error {
			g, err := c.Group("v1/web")
			if err != nil {
				return err
			}
			members, err := g.Members(ctx)
			if err != nil || len(members) != 1 {
				return fmt.Errorf("found %d members: %w", len(members), err)
			}
			var meta settings
			err = json.Unmarshal(members[0].Meta, &meta)
			return expect(meta, sampleSettings, err)
		}},
		{"latch", func() error {
			l, err := c.Latch("v1/ready", 3)
			if err != nil {
				return err
			}
			left, err := l.CountDown(ctx)
			return expect(left, 1, err)
		}},
		{"barrier", func() error {
			b, err := c.Barrier("v1/frozen")
			if err != nil {
				return err
			}
			set, err := b.IsSet(ctx)
			return expect(set, true, err)
		}},
		{"limiter", func() error {
			l, err := ratelimit.New(c, "v1/api", budget)
			if err != nil {
				return err
			}
			most, err := l.AllowN(ctx, "ann", 6)
			if err != nil {
				return err
			}
			more, err := l.Allow(ctx, "ann")
			return errors.Join(expect(most.OK, true, nil), expect(more.OK, false, err), l.Close(ctx))
		}},
		{"job", func() error {
			state, err := job.Look(ctx, c, "v1/cleanup") //nolint:staticcheck // also built against releases without job.Inspect
			return errors.Join(expect(state.Schedule, "@every 1s", err), expect(state.Last.Outcome, job.Completed, nil))
		}},
		{"objects", func() error {
			objects, err := c.Objects(ctx, recipes.Filter{Prefix: "v1/"})
			kinds := map[recipes.Kind]bool{}
			for _, o := range objects {
				kinds[o.Kind] = true
			}
			return expect(len(kinds) >= 12, true, err)
		}},
	}
}
