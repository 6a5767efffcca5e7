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

// work uses each recipe in a loop, competing with other peers. Marker files in dir detect violations of mutual
// exclusion.
func (b *backend) work(ctx context.Context, dir string) error {
	tasks := map[string]func(ctx context.Context) error{"mutex": b.lockOnce(dir)}
	if b.election != nil {
		tasks["election"] = b.leadOnce(dir)
	}
	if b.client != nil {
		tasks["queue"] = b.relay(dir)
		tasks["limiter"] = b.spend(dir)
		tasks["shards"] = b.ownShards(dir)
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

// mustCreate creates a marker file, and exits the program if the file exists.
func mustCreate(file string) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		log.Fatalf("exclusion violated: %v", err)
	}
	_ = f.Close() // nothing was written
}

// checkExclusive creates and removes a marker file, and exits the program if another peer has it.
func checkExclusive(file string) error {
	mustCreate(file)
	return os.Remove(file)
}

func (b *backend) lockOnce(dir string) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		hold, err := b.lock(ctx, "v1/turns", false)
		if err != nil {
			return err
		}
		return errors.Join(checkExclusive(filepath.Join(dir, "mutex")), hold.Unlock(context.WithoutCancel(ctx)))
	}
}

func (b *backend) leadOnce(dir string) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		e, err := b.election("v1/leaders")
		if err != nil {
			return err
		}
		lead, err := e.Campaign(ctx, "")
		if err != nil {
			return err
		}
		return errors.Join(checkExclusive(filepath.Join(dir, "leader")), lead.Resign(context.WithoutCancel(ctx)))
	}
}

// relay returns a task that takes an item and puts the next number.
func (b *backend) relay(dir string) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		q, err := recipes.NewQueue[int](b.client, "v1/relay", nil)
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
		mustCreate(filepath.Join(dir, fmt.Sprint("item-", item.Value)))
		_, err = q.Put(ctx, item.Value+1, nil)
		return errors.Join(err, item.Ack(ctx))
	}
}

// spend returns a task that takes a token from a finite budget and creates a file for it.
func (b *backend) spend(dir string) func(ctx context.Context) error {
	limiter, newErr := ratelimit.New(b.client, "v1/budget", budget)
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

// ownShards returns a task that joins a partition and writes its process ID to a file for each shard that it owns.
func (b *backend) ownShards(dir string) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		p, err := b.client.Partition("v1/stream", 32, &recipes.PartitionOptions{Settle: 50 * time.Millisecond})
		if err != nil {
			return err
		}
		return p.Run(ctx, func(ctx context.Context, shard *recipes.Shard) error {
			file := filepath.Join(dir, fmt.Sprint("shard-", shard.Index()))
			mustCreate(file)
			if err := os.WriteFile(file, []byte(strconv.Itoa(os.Getpid())), 0o600); err != nil {
				return err
			}
			<-ctx.Done()
			return os.Remove(file)
		})
	}
}
