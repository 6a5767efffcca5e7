package guides

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/recipes"
	_ "github.com/lockctl/lockctl/redis"        // for redis:// URLs
	_ "github.com/lockctl/lockctl/sqldb/sqlite" // for sqlite: URLs
)

// dialBackend returns a client even if the backend is down.
func dialBackend(ctx context.Context) (*recipes.Client, error) {
	return lockctl.Dial(ctx, os.Getenv("LOCKCTL_BACKEND"), &recipes.ClientOptions{AllowUnavailable: true})
}

// updateAccount waits at most 2 seconds for the lock. The update itself can take longer.
func updateAccount(ctx context.Context, account *recipes.Mutex, update func(context.Context, *recipes.Hold) error) error {
	return recipes.TryDo(ctx, account, 2*time.Second, update)
}

// refreshCache skips the refresh if another replica is already running one.
func refreshCache(ctx context.Context, cache *recipes.Mutex, refresh func(context.Context, *recipes.Hold) error) error {
	if err := recipes.TryDo(ctx, cache, 0, refresh); !errors.Is(err, recipes.ErrHeld) {
		return err
	}
	return nil
}
