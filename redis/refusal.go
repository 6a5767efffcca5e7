package redis

import (
	"fmt"
	"regexp"

	"github.com/lockctl/lockctl/internal/reach"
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
var errorCode = regexp.MustCompile(`^(?:ERR Error running script .*? -)?([A-Z]+) `)

// explainRefusal rewords an error reply that refuses a write, and returns other replies unchanged.
func explainRefusal(reply error) error {
	match := errorCode.FindStringSubmatch(reply.Error())
	if match == nil {
		return reply
	}
	r, ok := refusals[match[1]]
	if !ok {
		return reply
	}
	return reach.StoreError(reply, fmt.Sprintf("the server %s (%s): %s", r.cause, match[1], r.remedy))
}
