package redis

import (
	"context"

	"github.com/lockctl/lockctl/internal/connect/registry"
	"github.com/lockctl/lockctl/recipes"
)

// Importing this package lets lockctl.Dial accept its URLs.
func init() {
	registry.Register("redis", func(ctx context.Context, url string, opts recipes.ClientOptions, warn func(string)) (*recipes.Client, error) {
		return Dial(ctx, url, &Options{Warn: warn, Lease: recipes.LeaseOptions{Client: opts}})
	})
}
