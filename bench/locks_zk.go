package main

import (
	"context"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk"
)

func dialZKClient(ctx context.Context, env benchEnv, ttl time.Duration) (*recipes.Client, error) {
	return zk.Dial(ctx, zkURL(env), &zk.Options{TTL: ttl})
}

func zkURL(env benchEnv) string { return "zk://" + strings.Join(env.backend.addrs(), ",") }

func lockctlOnZK(ctx context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
	client, err := dialZKClient(ctx, env, sessionTTL)
	if err != nil {
		return nil, err
	}
	return lockctlCycle(c, client, env)
}

type nopLogger struct{}

func (nopLogger) Printf(string, ...any) {}

// dialZK connects to ZooKeeper and waits until the session is established.
func dialZK(ctx context.Context, c *clientSet, env benchEnv) (*gozk.Conn, error) {
	conn, events, err := gozk.Connect(env.backend.addrs(), sessionTTL, gozk.WithLogger(nopLogger{}))
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, func() error { conn.Close(); return nil })
	for {
		select {
		case event := <-events:
			if event.State == gozk.StateHasSession {
				return conn, nil
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func goZooKeeperLock(ctx context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
	conn, err := dialZK(ctx, c, env)
	if err != nil {
		return nil, err
	}
	return goZooKeeperCycle(conn, env.name), nil
}

func goZooKeeperCycle(conn *gozk.Conn, name string) cycleFunc {
	lock := gozk.NewLock(conn, "/go/"+name, gozk.WorldACL(gozk.PermAll))
	return func(_ context.Context, granted func()) error {
		if err := lock.Lock(); err != nil {
			return err
		}
		granted()
		return lock.Unlock()
	}
}
