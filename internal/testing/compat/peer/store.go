package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

type settings struct {
	Color string `json:"color"`
	Size  int    `json:"size"`
}

var sampleSettings = settings{"grün", 3}

// budget does not refill during a test. The long timeout prevents degraded decisions on a busy machine.
var budget = &ratelimit.Options{
	Config:  ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Burst: 10, Mode: ratelimit.Exact},
	Timeout: time.Minute,
}

// A step is one operation. Its name appears in errors.
type step struct {
	name string
	do   func() error
}

func run(steps []step) error {
	for _, s := range steps {
		if err := s.do(); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

// store creates one object of each kind, prints "stored", and keeps its holds until ctx is canceled.
func (b *backend) store(ctx context.Context) error {
	steps := []step{
		{"mutex", func() error {
			_, err := b.lock(ctx, "v1/mutex", false)
			return err
		}},
		{"election", func() error {
			if b.election == nil {
				return nil
			}
			e, err := b.election("v1/leader")
			if err != nil {
				return err
			}
			_, err = e.Campaign(ctx, "10.0.0.7")
			return err
		}},
	}
	if b.client != nil {
		steps = append(steps, b.storeMore(ctx)...)
	}
	if err := run(steps); err != nil {
		return err
	}
	fmt.Println("stored")
	<-ctx.Done()
	return nil
}

func (b *backend) storeMore(ctx context.Context) []step {
	return slices.Concat(b.storeLocks(ctx), b.storeValues(ctx), b.storeOthers(ctx))
}

func (b *backend) storeLocks(ctx context.Context) []step {
	c := b.client
	return []step{
		{"reader", func() error {
			m, err := c.RWMutex("v1/rw", nil)
			if err != nil {
				return err
			}
			_, err = m.RLock(ctx)
			return err
		}},
		{"semaphore", func() error {
			m, err := c.Semaphore("v1/pool", 3, nil)
			if err != nil {
				return err
			}
			_, err = m.Acquire(ctx, 2)
			return err
		}},
	}
}

func (b *backend) storeValues(ctx context.Context) []step {
	c := b.client
	return []step{
		{"register", func() error {
			r, err := recipes.NewRegister[settings](c, "v1/settings")
			if err != nil {
				return err
			}
			_, err = r.Update(ctx, func(settings) (settings, error) { return sampleSettings, nil })
			return err
		}},
		{"counter", func() error {
			n, err := recipes.NewCounter(c, "v1/builds") //nolint:staticcheck // also built against releases without Client.Counter
			if err != nil {
				return err
			}
			_, err = n.Add(ctx, 42)
			return err
		}},
		{"queue", func() error {
			q, err := recipes.NewQueue[settings](c, "v1/mails", nil)
			if err != nil {
				return err
			}
			_, err = q.Put(ctx, sampleSettings, &recipes.PutOptions{ID: "first", Priority: 2})
			return err
		}},
		{"once", func() error {
			o, err := recipes.NewOnce[string](c, "v1/payments", nil)
			if err != nil {
				return err
			}
			_, err = o.Do(ctx, "order/1", func(context.Context, *recipes.Hold) (string, error) { return "paid", nil })
			return err
		}},
	}
}

func (b *backend) storeOthers(ctx context.Context) []step {
	c := b.client
	return []step{
		{"group", func() error {
			g, err := c.Group("v1/web")
			if err != nil {
				return err
			}
			_, err = g.Join(ctx, sampleSettings)
			return err
		}},
		{"latch", func() error {
			l, err := c.Latch("v1/ready", 3)
			if err != nil {
				return err
			}
			_, err = l.CountDown(ctx)
			return err
		}},
		{"barrier", func() error {
			b, err := c.Barrier("v1/frozen")
			if err != nil {
				return err
			}
			return b.Set(ctx)
		}},
		{"limiter", func() error {
			l, err := ratelimit.New(c, "v1/api", budget)
			if err != nil {
				return err
			}
			if d, err := l.AllowN(ctx, "ann", 4); err != nil || !d.OK {
				return fmt.Errorf("%+v: %w", d, err)
			}
			return l.Close(ctx)
		}},
		{"job", func() error {
			j, err := job.New(c, "v1/cleanup", &job.Options{Every: time.Second})
			if err != nil {
				return err
			}
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			if err := j.Run(ctx, func(context.Context, *job.Run) error { cancel(); return nil }); !errors.Is(err, context.Canceled) {
				return err
			}
			return nil
		}},
	}
}
