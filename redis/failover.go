package redis

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A failover can move an address to a new master while pooled connections stay on the demoted one. This file detects
// and replaces those connections. A cluster client finds the new master by itself.

// redialInterval limits how often listings reconnect to an address that leads to a replica, which may be intentional.
const redialInterval = time.Second

// A commander is a client, or one of its connections.
type commander interface {
	redis.Cmdable
	Process(ctx context.Context, cmd redis.Cmder) error
}

// refusedByReplica reports whether a replica rejected a request. Such a request has changed nothing.
func refusedByReplica(err error) bool {
	code := refusalCode(err)
	return code == "READONLY" || code == "MASTERDOWN"
}

// evalOnMaster is eval, retried on a new connection if a replica refuses it.
func (n *node) evalOnMaster(ctx context.Context, s script, keys, args []string) (any, error) {
	attempt := func() (any, error) {
		server, err := n.serverFor(ctx, s)
		if err != nil {
			return nil, err
		}
		return eval(ctx, server, s, keys, args)
	}
	reply, err := attempt()
	if client, single := n.client.(*redis.Client); single && refusedByReplica(err) {
		n.redial(ctx, client, func(bool) bool {
			n.cacheOf(client).latest.Store(nil) // those were the replica's settings
			reply, err = attempt()
			return refusedByReplica(err)
		})
	}
	return reply, err
}

// preferMaster runs a read, which a replica would answer with stale data. It uses a replica only if the address
// still leads to one.
func (n *node) preferMaster(ctx context.Context, read func(commander) error) error {
	client, single := n.client.(*redis.Client)
	if !single {
		return read(n.client)
	}
	var err error
	attempt := func(acceptReplica bool) (replica bool) {
		conn := withOwnOptions(client).Conn() // the pool can have connections to both servers
		defer func() { _ = conn.Close() }()   // returns it to the pool
		if replica, err = isReplica(ctx, conn); err != nil || replica && !acceptReplica {
			return replica
		}
		if err = read(conn); err == nil || errors.Is(err, redis.Nil) {
			n.recordRole(replica)
		}
		return replica || refusedByReplica(err)
	}
	found := n.foundReplica.Load()
	recent := found != nil && time.Since(*found) < redialInterval
	if attempt(recent) && !recent && n.redial(ctx, client, attempt) {
		now := time.Now()
		n.foundReplica.Store(&now)
	}
	return err
}

// recordRole warns when listings switch from a master to a replica.
func (n *node) recordRole(replica bool) {
	if n.sawMaster.Swap(!replica) && replica && n.warn != nil {
		n.warn("the server has become a replica, so listed locks may be out of date: point the address at the new master")
	}
}

// redial closes idle connections and retries until an attempt does not report a replica, or until it has tried as many
// times as the pool has connections: those that were in use return to the pool later. It returns the result of the last
// attempt.
func (n *node) redial(ctx context.Context, client *redis.Client, attempt func(last bool) (replica bool)) bool {
	n.notifier.Reset()
	closeIdle(ctx, client)
	for left := client.PoolStats().TotalConns; attempt(left == 0); left-- {
		if left == 0 {
			return true
		}
		closeIdle(ctx, client)
	}
	return false
}

// closeIdle closes the pool's idle connections. go-redis itself closes only one that has returned READONLY.
func closeIdle(ctx context.Context, client *redis.Client) {
	for range client.PoolStats().IdleConns {
		conn := withOwnOptions(client).EphemeralConn()
		_ = conn.Ping(ctx) // takes a connection from the pool, whatever the reply
		_ = conn.Close()   // a persistent error surfaces in the retry
	}
}

// withOwnOptions returns a client that shares the pool but has a copy of the options. A go-redis Conn updates its
// client's options during the handshake without holding the client's lock, which is a data race.
func withOwnOptions(client *redis.Client) *redis.Client {
	return client.WithTimeout(client.Options().ReadTimeout)
}

// isReplica checks the server's role with HELLO, which every user may run, or with INFO before Redis 6.2. A server that
// rejects both counts as a master.
func isReplica(ctx context.Context, server commander) (bool, error) {
	var replyErr redis.Error
	hello := redis.NewMapStringInterfaceCmd(ctx, "hello")
	if err := server.Process(ctx, hello); !errors.As(err, &replyErr) {
		return hello.Val()["role"] == "replica", err
	}
	info, err := server.Info(ctx, "replication").Result()
	if errors.As(err, &replyErr) {
		return false, nil
	}
	return strings.Contains(info, "role:slave"), err
}
