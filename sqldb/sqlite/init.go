package sqlite

import (
	"context"

	"github.com/lockctl/lockctl/internal/connect/registry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// Importing this package lets lockctl.Dial accept its URLs.
func init() {
	registry.Register("sqldb/sqlite", func(ctx context.Context, url string, opts recipes.ClientOptions, warn func(string)) (*recipes.Client, error) {
		return Dial(ctx, url, &sqldb.Options{Warn: warn, Lease: recipes.LeaseOptions{Client: opts}})
	})
}
