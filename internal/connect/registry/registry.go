// Package registry lets lockctl.Dial call the drivers that a program links, without importing any of them.
package registry

import (
	"context"

	"github.com/lockctl/lockctl/recipes"
)

// A DialFunc returns a client that runs every recipe. warn receives the driver's warnings.
type DialFunc func(ctx context.Context, url string, opts recipes.ClientOptions, warn func(problem string)) (*recipes.Client, error)

var drivers = map[string]DialFunc{}

// Register adds the driver whose package has the given path in this module. Only init functions may call it.
func Register(pkg string, dial DialFunc) { drivers[pkg] = dial }

// Lookup returns the function that a package has registered, or nil if the program does not link the package.
func Lookup(pkg string) DialFunc { return drivers[pkg] }
