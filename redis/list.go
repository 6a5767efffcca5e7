package redis

import (
	"context"
	"errors"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/recipes/driver"
)

// scanCount is how many keys a server looks at in one step of a scan.
const scanCount = 1000

func (n *node) list(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	if scope.Prefix {
		return ask(ctx, n, func(ctx context.Context) ([]driver.Lease, error) { return n.scan(ctx, scope.Name) })
	}
	keys := n.layout.keys(scope.Name)[:2]
	reply, err := n.inSlot(ctx, keys, func(ctx context.Context) (reply any, err error) {
		err = n.preferMaster(ctx, func(server commander) error {
			reply, err = eval(ctx, server, look, keys, nil)
			return err
		})
		return reply, err
	})
	if err != nil || reply == nil {
		return nil, err
	}
	l, err := readLease(scope.Name, reply)
	return []driver.Lease{l}, err
}

// scan looks at the keys of all servers that are not replicas. Without a prefix of its own, only a
// key with a note is known to be a lock, so it looks for notes.
func (n *node) scan(ctx context.Context, prefix string) ([]driver.Lease, error) {
	pattern, nameOf := n.layout.pattern(prefix), n.layout.nameOf
	if n.layout.prefix == "" {
		pattern, nameOf = n.layout.notes(prefix), n.layout.nameOfNote
	}
	var mu sync.Mutex
	found := map[string]driver.Lease{} // by name: a scan may show a key twice
	visit := func(ctx context.Context, server commander) error {
		if err := server.ScriptLoad(ctx, look.source).Err(); err != nil {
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
			leases, err := n.lookAt(ctx, server, names)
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
			clear(found) // of an attempt on another server
			return visit(ctx, server)
		})
	}
	leases := make([]driver.Lease, 0, len(found))
	for _, l := range found {
		leases = append(leases, l)
	}
	return leases, err
}

// lookAt reads those of the names that are of locks, in one round trip. A key without an expiry is
// none, though it is in the way of one.
func (n *node) lookAt(ctx context.Context, server commander, names []string) ([]driver.Lease, error) {
	if len(names) == 0 {
		return nil, nil
	}
	replies := make([]*redis.Cmd, len(names))
	pipe := server.Pipeline()
	for i, name := range names {
		replies[i] = pipe.EvalSha(ctx, look.sum, n.layout.keys(name)[:2])
	}
	if _, err := pipe.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) { // of one that is gone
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
		l, err := readLease(names[i], reply)
		if err != nil {
			return nil, err
		}
		if l.ID != withoutExpiry {
			leases = append(leases, l)
		}
	}
	return leases, nil
}
