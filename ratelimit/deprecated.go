package ratelimit

import (
	"context"

	"github.com/lockctl/lockctl/recipes"
)

// Look is the former name of [Inspect].
//
// Deprecated: Use [Inspect] instead.
func Look(ctx context.Context, c *recipes.Client, name string) (State, error) {
	return Inspect(ctx, c, name)
}

// LookRefused is the former name of [TopRefused].
//
// Deprecated: Use [TopRefused] instead.
func LookRefused(ctx context.Context, c *recipes.Client, name string) ([]Refused, error) {
	return TopRefused(ctx, c, name)
}
