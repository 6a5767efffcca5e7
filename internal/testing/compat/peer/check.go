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

// expect compares what was found with what was stored.
func expect[T comparable](got, want T, err error) error {
	if err == nil && got != want {
		return fmt.Errorf("found %v, and %v was stored", got, want)
	}
	return err
}

// held turns the error of who is kept out into none.
func held[H any](_ H, err error) error {
	if errors.Is(err, recipes.ErrHeld) {
		return nil
	}
	return fmt.Errorf("not kept out: %w", err)
}

// check looks at what another process has stored, and keeps.
func (s *service) check(ctx context.Context) error {
	steps := []step{
		{"mutex", func() error {
			return held(s.lock(ctx, "v1/mutex", true))
		}},
		{"election", func() error {
			if s.election == nil {
				return nil
			}
			e, err := s.election("v1/leader")
			if err != nil {
				return err
			}
			leader, err := e.Leader(ctx)
			return expect(leader.Value, "10.0.0.7", err)
		}},
	}
	if s.client != nil {
		steps = append(steps, s.checkMore(ctx)...)
	}
	return run(steps)
}

func (s *service) checkMore(ctx context.Context) []step {
	return slices.Concat(s.checkLocks(ctx), s.checkValues(ctx), s.checkOthers(ctx))
}

func (s *service) checkLocks(ctx context.Context) []step {
	c := s.client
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
			return errors.Join(held(m.TryLock(ctx)), hold.Unlock(ctx))
		}},
		{"semaphore", func() error {
			m, err := c.Semaphore("v1/pool", 0, nil)
			if err != nil {
				return err
			}
			if err := held(m.TryAcquire(ctx, 2)); err != nil {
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

func (s *service) checkValues(ctx context.Context) []step {
	c := s.client
	return []step{
		{"register", func() error {
			r, err := recipes.NewRegister[settings](c, "v1/settings")
			if err != nil {
				return err
			}
			v, err := r.Get(ctx)
			return expect(v.Value, wanted, err)
		}},
		{"counter", func() error {
			n, err := recipes.NewCounter(c, "v1/builds") //nolint:staticcheck // as programs of format version 1 have it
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
			return errors.Join(expect(item.Value, wanted, nil), expect(item.ID(), "first", nil), item.Ack(ctx))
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

func (s *service) checkOthers(ctx context.Context) []step {
	c := s.client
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
			return expect(meta, wanted, err)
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
