package redis

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
)

// evictionProblem is a format whose argument is the policy.
const evictionProblem = "the server can evict held locks when it runs out of memory: its maxmemory-policy is %s"

// warnIfEvicting warns, once, if the server can evict held locks. It stays silent if the user may not read the policy.
func (n *node) warnIfEvicting(ctx context.Context) {
	if n.warn == nil {
		return
	}
	n.evictionWarning.Do(func() {
		policy, err := call(ctx, n, func(ctx context.Context) (string, error) { return evictionPolicy(ctx, n.client) })
		if err == nil && policy != "" {
			n.warn(fmt.Sprintf(evictionProblem+"; set it to noeviction", policy))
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
	info, err := readInfo(ctx, server, "memory")
	return evicts(info), err
}

// evicts returns the maxmemory-policy in the result of readInfo, or "" if it is noeviction.
func evicts(info map[string]string) string {
	if policy := info["maxmemory_policy"]; policy != "noeviction" {
		return policy
	}
	return ""
}

// readInfo returns the fields of INFO.
func readInfo(ctx context.Context, server redis.Cmdable, sections ...string) (map[string]string, error) {
	text, err := server.Info(ctx, sections...).Result()
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields, err
}
