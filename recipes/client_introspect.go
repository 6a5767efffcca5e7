package recipes

import "github.com/lockctl/lockctl/recipes/internal/introspect"

func init() {
	introspect.PendingJoins = func(client any) int { return int(client.(*Client).pendingJoins.Load()) }
}
