package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A script can use only the keys of one hash slot. A prefix with a hash tag puts all locks into one slot, so a server that
// enforces slots can keep the keys of recipes there too. Other servers use defaultTag, whatever the prefix.

const defaultTag = "{0}"

// needsHashTag ends the errors for a Redis Cluster.
const needsHashTag = "which needs a hash tag in the prefix, as in prefix={app}:; " + backendurl.LeasesAdvice

// enforcesSlots reports whether the server is a cluster, possibly behind a proxy with one address. It asks only once.
func (o *ops) enforcesSlots(ctx context.Context) (bool, error) {
	if _, cluster := o.node.client.(*redis.ClusterClient); cluster {
		return true, nil
	}
	if known := o.sharded.Load(); known != nil {
		return *known, nil
	}
	_, err := eval(ctx, o.node.client, newScript("return 1"), []string{"{0}lockctl:token", "{1}lockctl:token"}, nil)
	sharded := redis.HasErrorPrefix(err, "CROSSSLOT")
	if err != nil && !sharded {
		return false, err
	}
	o.sharded.Store(&sharded)
	return sharded, nil
}

// placeKeys returns the keys with which to call a script, given those for defaultTag.
func (o *ops) placeKeys(ctx context.Context, keys []string) ([]string, error) {
	l := o.node.layout
	if hashTag(l.prefix) == "" {
		return keys, nil
	}
	if sharded, err := o.enforcesSlots(ctx); !sharded {
		return keys, err
	}
	// While the slot migrates, a script would fail halfway at a key that it has not declared. The last key never exists, so
	// the cluster rejects the script until the migration is complete.
	tag := slotTag(l.prefix)
	return slices.Concat([]string{l.recipeKey(tag, "data"), l.recipeKey(tag, "index")}, keys[2:], []string{l.recipeKey(tag, "none")}), nil
}

// checkSlots returns the hash tag of the keys of recipes, or an error if the server cannot run recipes with this prefix.
func (o *ops) checkSlots(ctx context.Context) (tag string, _ error) {
	n := o.node
	if sharded, err := call(ctx, n, o.enforcesSlots); !sharded {
		return defaultTag, err
	}
	if _, single := n.client.(*redis.Client); single && n.client.Do(ctx, "cluster", "slots").Err() == nil {
		return "", invalidURL("points to a Redis Cluster node: add cluster=true")
	}
	if hashTag(n.layout.prefix) == "" {
		return "", invalidURL("points to a Redis Cluster behind one address, %s", needsHashTag)
	}
	return slotTag(n.layout.prefix), nil
}

// checkImported returns an error if the keys of recipes have the other hash tag, because they were copied between a cluster
// and a single server. Starting without them would ignore their freezes and items.
func (o *ops) checkImported(ctx context.Context, tag string) error {
	l, other := o.node.layout, defaultTag
	if hashTag(l.prefix) == "" || slotTag(l.prefix) == defaultTag {
		return nil
	}
	if tag == defaultTag {
		other = slotTag(l.prefix)
	}
	switch err := classifyError(o.node.client.HGet(ctx, l.recipeKey(other, "data"), "revision").Err()); {
	case errors.Is(err, redis.Nil), errors.Is(err, driver.ErrDenied):
		return nil
	case err != nil:
		return err
	}
	return &reach.Error{Kind: recipes.ErrInvalid, Cause: txstore.ErrIncomplete, Text: fmt.Sprintf(
		"the keys %q must start with %s in this deployment: rename them as docs/reference/stores/redis.md describes", l.recipeKey(other, "*"), tag)}
}
