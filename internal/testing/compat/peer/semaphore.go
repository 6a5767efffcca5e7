//go:build !firstrelease

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

const poolLimit = 5

// share has several goroutines compete with other peers for one name, as users of a semaphore and as readers that
// sometimes upgrade.
func (b *backend) share(ctx context.Context, dir string) error {
	s, err := b.client.Semaphore("v2/pool", poolLimit, nil)
	if err != nil {
		return err
	}
	m, err := b.client.RWMutex("v2/table", nil)
	if err != nil {
		return err
	}
	permits := func() error { return holdPermits(ctx, s, filepath.Join(dir, "pool")) }
	tasks := []func() error{permits, permits, permits, func() error { return holdShared(ctx, m, filepath.Join(dir, "table")) }}
	ended := make(chan error, len(tasks))
	for _, task := range tasks {
		go func() {
			err := task()
			for err == nil && ctx.Err() == nil {
				err = task()
			}
			if errors.Is(err, context.Canceled) {
				err = nil
			}
			ended <- err
		}()
	}
	for range tasks {
		if err := <-ended; err != nil {
			return err
		}
	}
	return nil
}

func holdPermits(ctx context.Context, s *recipes.Semaphore, log string) error {
	n := 1 + rand.N(3)
	hold, err := s.Acquire(ctx, n)
	if err != nil {
		return err
	}
	defer fmt.Println("held permits")
	return errors.Join(occupy(log, n), hold.Unlock(context.WithoutCancel(ctx)))
}

// holdShared counts a reader as one permit and a writer as all of them. There are fewer peers than permits.
func holdShared(ctx context.Context, m *recipes.RWMutex, log string) error {
	hold, err := m.RLock(ctx)
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	if err := occupy(log, 1); err != nil {
		return err
	}
	if err = m.Upgrade(ctx, hold); err == nil {
		err = occupy(log, poolLimit)
		fmt.Println("upgraded")
	} else if errors.Is(err, recipes.ErrHeld) {
		err = nil
	}
	defer time.Sleep(rand.N(100 * time.Millisecond)) // so that other readers get to be alone
	return errors.Join(err, hold.Unlock(ctx))
}

// occupy uses n permits briefly. It appends the start and the end of that use to a log, which the test replays.
func occupy(log string, n int) error {
	f, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, started := f.WriteString(strings.Repeat("+", n))
	time.Sleep(2 * time.Millisecond << rand.N(6)) // some uses must outlast an acquisition, or they would never overlap
	_, ended := f.WriteString(strings.Repeat("-", n))
	return errors.Join(started, ended, f.Close())
}
