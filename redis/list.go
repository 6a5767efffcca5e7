package redis

import (
	"context"
	"errors"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/recipes/driver"
)

// scanCount is the COUNT argument of SCAN: how many keys the server examines per call.
const scanCount = 1000

func (n *node) list(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	if scope.Prefix {
		return call(ctx, n, func(ctx context.Context) ([]driver.Lease, error) { return n.scan(ctx, scope.Name) })
	}
	keys := n.layout.keys(scope.Name)[:2]
	reply, err := n.inSlot(ctx, keys, func(ctx context.Context) (reply any, err error) {
		err = n.preferMaster(ctx, func(server commander) error {
			reply, err = eval(ctx, server, inspectScript, keys, nil)
			return err
		})
		return reply, err
	})
	if err != nil || reply == nil {
		return nil, err
	}
	l, err := parseLease(scope.Name, reply)
	return []driver.Lease{l}, err
}

// scan lists the locks on all masters whose names start with prefix. Without Options.Prefix, only its metadata
// identifies a key as a lock, so scan searches for metadata keys instead.
func (n *node) scan(ctx context.Context, prefix string) ([]driver.Lease, error) {
	pattern, nameOf := n.layout.lockPattern(prefix), n.layout.nameOfLockKey
	if n.layout.prefix == "" {
		pattern, nameOf = n.layout.metadataPattern(prefix), n.layout.nameOfMetadataKey
	}
	var mu sync.Mutex
	found := map[string]driver.Lease{} // by name, because SCAN may return a key twice
	visit := func(ctx context.Context, server commander) error {
		if err := server.ScriptLoad(ctx, inspectScript.source).Err(); err != nil {
			return err
		}
		for cursor := uint64(0); ; {
			keys, next, err := server.Scan(ctx, cursor, pattern, scanCount).Result()
			if err != nil {
				return err
			}
			var names []string
			for _, key := range keys {
				if name, ok := nameOf(key); ok {
					names = append(names, name)
				}
			}
			leases, err := n.inspectAll(ctx, server, names)
			if err != nil {
				return err
			}
			mu.Lock()
			for _, l := range leases {
				found[l.Name] = l
			}
			mu.Unlock()
			if cursor = next; cursor == 0 {
				return nil
			}
		}
	}
	var err error
	if cluster, ok := n.client.(*redis.ClusterClient); ok {
		err = cluster.ForEachMaster(ctx, func(ctx context.Context, server *redis.Client) error { return visit(ctx, server) })
	} else {
		err = n.preferMaster(ctx, func(server commander) error {
			clear(found) // discard the results of an attempt on another server
			return visit(ctx, server)
		})
	}
	leases := make([]driver.Lease, 0, len(found))
	for _, l := range found {
		leases = append(leases, l)
	}
	return leases, err
}

// inspectAll reads the named locks in one round trip. It omits keys without an expiry, which block a lock but are not
// locks themselves.
func (n *node) inspectAll(ctx context.Context, server commander, names []string) ([]driver.Lease, error) {
	if len(names) == 0 {
		return nil, nil
	}
	replies := make([]*redis.Cmd, len(names))
	pipe := server.Pipeline()
	for i, name := range names {
		replies[i] = pipe.EvalSha(ctx, inspectScript.sha, n.layout.keys(name)[:2])
	}
	if _, err := pipe.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) { // Nil means that a lock is gone
		return nil, err
	}
	var leases []driver.Lease
	for i, r := range replies {
		reply, err := r.Result()
		if errors.Is(err, redis.Nil) {
			continue
		}
		if err != nil {
			return nil, err
		}
		l, err := parseLease(names[i], reply)
		if err != nil {
			return nil, err
		}
		if l.ID != withoutExpiry {
			leases = append(leases, l)
		}
	}
	return leases, nil
}
