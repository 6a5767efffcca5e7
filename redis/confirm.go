package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A master acknowledges writes before its replicas have them, even while it is partitioned and another master takes over.
// Grants, renewals, claims and stored values therefore count only once a replica has confirmed them.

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
	// A command that finds an earlier attempt's write changes nothing itself. Since Redis 7.2, WAIT would then return at once,
	// unless the connection adds something to the replication stream. No client subscribes to this channel.
	pipeline.Publish(ctx, hintPrefix+c.node.layout.prefix+"%00", "")
	_ = pipeline.Process(ctx, wait)
	_, _ = pipeline.Exec(ctx) // each command keeps its error, and the user need not be allowed to publish
	if err := cmp.Or(cmd.Err(), wait.Err()); err != nil {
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

// needsReplica reports whether a write must survive a failover. A lost acknowledgement only repeats a delivery.
func needsReplica(w txstore.Write) bool {
	return !expendable(w.Register.Space) && (w.Value != nil || w.Register.Space != driver.SpaceItem)
}

// expendable reports whether the users of a space can live with the loss of a write.
func expendable(space string) bool {
	return space == driver.SpaceRate || space == driver.SpaceRefused || space == driver.SpaceAct || space == driver.SpaceHoldTime
}

// doubtPeriod is how long after its failure a write is expected to become visible, if it ever does.
const doubtPeriod = 15 * time.Second

// A doubt remembers that a write has failed. The recipes resolve its outcome by reading, so reads must wait for a replica too.
type doubt struct{ failed atomic.Pointer[time.Time] }

// observe records the error of a script that waits for a replica.
func (d *doubt) observe(err error) {
	if err != nil && refusalCode(err) == "" && !errors.Is(err, txstore.ErrExpired) {
		d.failed.Store(new(time.Now()))
	}
}

// readConfirmed is like read, for a result that may show a write whose outcome is unknown.
func (o *ops) readConfirmed(ctx context.Context, s readScript, space string, keys []string, args ...string) *reply {
	failed := o.doubt.failed.Load()
	if failed == nil || expendable(space) || !(driver.Queue{Space: space, Name: driver.PartSeparator}).IsRegister() {
		return o.read(ctx, s, keys, args...)
	}
	settled := time.Since(*failed) > doubtPeriod
	s.onMaster = s.confirmed
	r := o.read(ctx, s, keys, args...)
	if settled && *r.err == nil {
		o.doubt.failed.CompareAndSwap(failed, nil)
	}
	return r
}
