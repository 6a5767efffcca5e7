package redis

import (
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// refusals explains the error codes with which a running server refuses writes. None of them is permanent: a failover
// or a full disk may be resolved while a client waits.
var refusals = map[string]struct{ cause, remedy string }{
	"READONLY":   {"is a read-only replica", "unless a failover is in progress, use the address of the master"},
	"MASTERDOWN": {"is a replica that has lost its master", "unless a failover is in progress, use the address of the master"},
	"OOM":        {"refuses writes because it has reached maxmemory", "free memory, or raise the limit"},
	"MISCONF":    {"refuses writes because it cannot save to disk", "check its log and its free disk space"},
	"NOREPLICAS": {"refuses writes because it has too few replicas", "restore the replicas, or lower min-replicas-to-write"},
}

// errorCode matches the code of an error reply. Before Redis 7, the code of a command that fails in a script follows
// the script's location.
var errorCode = lazyregexp.New(`^(?:(?:ERR Error running script |@user_script:).*? -)?([A-Z]+) `)

// explainRefusal rewords an error reply that refuses a write, and returns other replies unchanged.
func explainRefusal(reply error) error {
	code := refusalCode(reply)
	if code == "" {
		return reply
	}
	return reach.StoreError(reply, fmt.Sprintf("the server %s (%s): %s", refusals[code].cause, code, refusals[code].remedy))
}

// refusalCode returns the key in refusals of the error reply that err wraps, or "" if there is none.
func refusalCode(err error) string {
	var reply redis.Error
	if err == nil || !errors.As(err, &reply) {
		return ""
	}
	if match := errorCode().FindStringSubmatch(reply.Error()); match != nil && refusals[match[1]].cause != "" {
		return match[1]
	}
	return ""
}
