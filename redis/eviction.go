package redis

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
)

// warnIfEvicting warns, once, if the server can evict held locks. It stays silent if the user may not read the policy.
func (n *node) warnIfEvicting(ctx context.Context) {
	if n.warn == nil {
		return
	}
	n.evictionWarning.Do(func() {
		policy, err := call(ctx, n, func(ctx context.Context) (string, error) { return evictionPolicy(ctx, n.client) })
		if err == nil && policy != "" {
			n.warn(fmt.Sprintf("the server can evict held locks when it runs out of memory: its maxmemory-policy is %s; set it to noeviction", policy))
		}
	})
}

// evictionPolicy returns the server's maxmemory-policy, or "" if it is noeviction. For a cluster, it returns the policy
// of any master that evicts.
func evictionPolicy(ctx context.Context, client redis.UniversalClient) (string, error) {
	cluster, ok := client.(*redis.ClusterClient)
	if !ok {
		return policyOf(ctx, client)
	}
	var mu sync.Mutex
	var found string
	err := cluster.ForEachMaster(ctx, func(ctx context.Context, server *redis.Client) error {
		policy, err := policyOf(ctx, server)
		mu.Lock()
		defer mu.Unlock()
		found = max(found, policy)
		return err
	})
	return found, err
}

func policyOf(ctx context.Context, server redis.Cmdable) (string, error) {
	info, err := server.Info(ctx, "memory").Result()
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(info) {
		if policy, ok := strings.CutPrefix(strings.TrimSpace(line), "maxmemory_policy:"); ok && policy != "noeviction" {
			return policy, nil
		}
	}
	return "", nil
}
