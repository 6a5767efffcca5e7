package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// work does everything again and again beside others. Files show that nobody does the same at
// the same time.
func (s *service) work(ctx context.Context, dir string) error {
	tasks := map[string]func(ctx context.Context) error{"mutex": s.lockOnce(dir)}
	if s.election != nil {
		tasks["election"] = s.leadOnce(dir)
	}
	if s.client != nil {
		tasks["queue"] = s.passOn(dir)
		tasks["limiter"] = s.spend(dir)
		tasks["shards"] = s.share(dir)
	}
	ended := make(chan error, len(tasks))
	for name, task := range tasks {
		go func() {
			for n := 0; ; n++ {
				if err := task(ctx); ctx.Err() != nil {
					fmt.Println(name, n)
					ended <- nil
					return
				} else if err != nil {
					ended <- fmt.Errorf("%s: %w", name, err)
					return
				}
				if n == 0 {
					fmt.Println("began", name)
				}
			}
		}()
	}
	for range tasks {
		if err := <-ended; err != nil {
			return err
		}
	}
	return nil
}

// alone ends the program if another is inside, or has been.
func alone(file string) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		log.Fatalf("not alone: %v", err)
	}
	_ = f.Close() // it is empty
}

// inside is alone for what can be done again.
func inside(file string) error {
	alone(file)
	return os.Remove(file)
}

func (s *service) lockOnce(dir string) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		hold, err := s.lock(ctx, "v1/turns", false)
		if err != nil {
			return err
		}
		return errors.Join(inside(filepath.Join(dir, "mutex")), hold.Unlock(context.WithoutCancel(ctx)))
	}
}

func (s *service) leadOnce(dir string) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		e, err := s.election("v1/leaders")
		if err != nil {
			return err
		}
		lead, err := e.Campaign(ctx, "")
		if err != nil {
			return err
		}
		return errors.Join(inside(filepath.Join(dir, "leader")), lead.Resign(context.WithoutCancel(ctx)))
	}
}

// passOn takes an item and puts the next one, whose number is larger by one.
func (s *service) passOn(dir string) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		q, err := recipes.NewQueue[int](s.client, "v1/relay", nil)
		if err != nil {
			return err
		}
		if os.Mkdir(filepath.Join(dir, "seeded"), 0o700) == nil { // only the first peer succeeds
			if _, err := q.Put(ctx, 0, nil); err != nil {
				return err
			}
		}
		item, err := q.Take(ctx)
		if err != nil {
			return err
		}
		ctx = context.WithoutCancel(ctx)
		alone(filepath.Join(dir, fmt.Sprint("item-", item.Value)))
		_, err = q.Put(ctx, item.Value+1, nil)
		return errors.Join(err, item.Ack(ctx))
	}
}

// spend takes tokens of a budget that ends, and has a file for each.
func (s *service) spend(dir string) func(ctx context.Context) error {
	limiter, newErr := ratelimit.New(s.client, "v1/budget", budget)
	return func(ctx context.Context) error {
		if newErr != nil {
			return newErr
		}
		d, err := limiter.Allow(context.WithoutCancel(ctx), "") // a canceled call could spend a token without a file
		if err != nil {
			return err
		}
		if d.Degraded {
			return errors.New("the limiter decided without the store")
		}
		if !d.OK {
			<-ctx.Done()
			return limiter.Close(context.WithoutCancel(ctx))
		}
		f, err := os.CreateTemp(dir, "token-")
		if err != nil {
			return err
		}
		return f.Close()
	}
}

// share works on shards that all divide, and has a file for each with the number of the process.
func (s *service) share(dir string) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		p, err := s.client.Partition("v1/stream", 32, &recipes.PartitionOptions{Settle: 50 * time.Millisecond})
		if err != nil {
			return err
		}
		return p.Run(ctx, func(ctx context.Context, shard *recipes.Shard) error {
			file := filepath.Join(dir, fmt.Sprint("shard-", shard.Index()))
			alone(file)
			if err := os.WriteFile(file, []byte(strconv.Itoa(os.Getpid())), 0o600); err != nil {
				return err
			}
			<-ctx.Done()
			return os.Remove(file)
		})
	}
}
