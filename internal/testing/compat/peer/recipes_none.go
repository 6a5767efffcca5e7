//go:build firstrelease || secondrelease

package main

import (
	"context"
	"fmt"

	"github.com/lockctl/lockctl/recipes"
)

func dialRecipes(_ context.Context, url string) (*recipes.Client, error) {
	return nil, fmt.Errorf("%s has no recipes before v0.0.3", url)
}
