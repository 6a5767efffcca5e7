package redis

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

// A master acknowledges writes before its replicas have them, even while it is partitioned and another master takes over.
// Grants and renewals therefore count only once a replica has confirmed them.

// confirmTimeout is how long a request waits for a replica. It must be less than go-redis's read timeout.
const confirmTimeout = time.Second

var errUnconfirmed = fmt.Errorf("no replica has confirmed the write within %v, so a failover could undo it: restore replication, or %s",
	confirmTimeout, backendurl.AcceptAdvice(riskFailover))

// hasOnlineReplica reports whether the result of readInfo lists a replica that has finished its initial sync.
func hasOnlineReplica(info map[string]string) bool {
	for i := 0; ; i++ {
		replica, ok := info[fmt.Sprint("slave", i)]
		if !ok || strings.Contains(replica, "state=online") {
			return ok
		}
	}
}

// serverFor returns the client through which to run a script.
func (n *node) serverFor(ctx context.Context, s script) (commander, error) {
	server, single := n.client.(*redis.Client)
	if !s.confirmed || !single {
		return n.client, nil
	}
	settings, err := n.refresh(ctx, server)
	if err != nil || !settings.replicated {
		return server, err
	}
	return confirmer{server, n}, nil
}

// A confirmer sends WAIT in the same round trip as each command.
type confirmer struct {
	*redis.Client
	node *node
}

// Process implements commander.
func (c confirmer) Process(ctx context.Context, cmd redis.Cmder) error {
	wait, pipeline := redis.NewIntCmd(ctx, "wait", 1, confirmTimeout.Milliseconds()), c.Pipeline()
	_ = pipeline.Process(ctx, cmd) // only queues the command
	_ = pipeline.Process(ctx, wait)
	if _, err := pipeline.Exec(ctx); err != nil {
		return err
	}
	if wait.Val() == 0 {
		c.node.cacheOf(c.Client).latest.Store(nil) // the replica may have disconnected, or been promoted
		if warn := c.node.warn; warn != nil {      // the caller retries, and may report only a timeout
			c.node.safety.replicaWarning.Do(func() { warn(errUnconfirmed.Error()) })
		}
		return errUnconfirmed
	}
	return nil
}
