package redis

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/recipes"
)

// DialRecipes calls [Dial].
//
// Deprecated: Use [Dial].
func DialRecipes(ctx context.Context, rawURL string, opts *Options) (*recipes.Client, error) {
	return Dial(ctx, rawURL, opts)
}

// OpenRecipes calls [Open].
//
// Deprecated: Use [Open].
func OpenRecipes(client redis.UniversalClient, opts *Options) (*recipes.Client, error) {
	return Open(client, opts)
}
