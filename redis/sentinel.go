package redis

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// promotionTime is how long Sentinels need to promote a replica, and a client to find it, after down-after-milliseconds.
const promotionTime = 4 * time.Second

// newFailoverClient returns a client of the master that the Sentinels name.
func (t *target) newFailoverClient(timeout time.Duration) *redis.Client {
	// These timeouts apply to the Sentinels. go-redis asks a silent one twice before it turns to the others, and all of
	// that counts toward DialTimeout.
	return redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: t.master, SentinelAddrs: t.Servers, DB: t.db, CredentialsProvider: t.credentials(), Dialer: t.dialer(), TLSConfig: t.tls.Config(),
		SentinelUsername: t.DriverParams[sentinelUser], SentinelPassword: t.currentSentinelPassword(),
		MaxRetries: -1, DialerRetries: 1, ReadTimeout: discoveryTimeout, DialTimeout: 3 * discoveryTimeout, ContextTimeoutEnabled: true,
	}).WithTimeout(timeout)
}

func (t *target) currentSentinelPassword() string {
	if t.sentinelPassword == nil {
		return ""
	}
	return t.sentinelPassword.Current()
}

func (t *target) newSentinelClient(addr string) *redis.SentinelClient {
	return redis.NewSentinelClient(&redis.Options{
		Addr: addr, Username: t.DriverParams[sentinelUser], Password: t.currentSentinelPassword(), Dialer: t.dialer(), TLSConfig: t.tls.Config(),
		MaxRetries: -1, DialerRetries: 1, ContextTimeoutEnabled: true, Protocol: 2, DisableIdentity: true,
	})
}

// parseDownAfter returns down-after-milliseconds from the reply to SENTINEL MASTER.
func parseDownAfter(settings map[string]string) (time.Duration, error) {
	return time.ParseDuration(settings["down-after-milliseconds"] + "ms")
}

// sentinelTTL returns the shortest TTL with which a holder survives a failover.
func sentinelTTL(downAfter time.Duration) time.Duration { return 2 * (downAfter + promotionTime) }

// downAfter returns the master's down-after-milliseconds, or 0 if no Sentinel reports it in time.
func (t *target) downAfter() time.Duration {
	ctx, cancel := context.WithTimeout(context.Background(), discoveryTimeout)
	defer cancel()
	for _, addr := range t.Servers {
		sentinel := t.newSentinelClient(addr)
		settings := sentinel.Master(ctx, t.master).Val()
		_ = sentinel.Close() // the request has finished
		if d, err := parseDownAfter(settings); err == nil {
			return d
		}
	}
	return 0
}

// A failoverCheck warns, once, if a Sentinel failover takes longer than a holder survives. It waits until the client has
// existed for a TTL, because a failover is unlikely to interrupt a shorter command.
type failoverCheck struct {
	target *target
	dialed time.Time
	once   sync.Once
}

// newFailoverCheck returns nil unless the target uses Sentinels.
func (t *target) newFailoverCheck() *failoverCheck {
	if t.master == "" {
		return nil
	}
	return &failoverCheck{target: t, dialed: time.Now()}
}

// renewed is called after each successful renewal. c may be nil.
func (c *failoverCheck) renewed(n *node, ttl time.Duration) {
	if c == nil || n.warn == nil || time.Since(c.dialed) < ttl {
		return
	}
	c.once.Do(func() {
		n.workers.GoPooled(func() {
			downAfter := c.target.downAfter()
			if needed := sentinelTTL(downAfter); downAfter > 0 && ttl < needed {
				n.warn(fmt.Sprintf("held locks may be lost in a failover: Sentinel's down-after-milliseconds is %d, but a TTL of %v survives an outage of only %v; "+
					"lower that setting, or raise the TTL to at least %.0fs", downAfter.Milliseconds(), ttl, ttl/2, (needed + time.Second - 1).Truncate(time.Second).Seconds()))
			}
		})
	})
}
