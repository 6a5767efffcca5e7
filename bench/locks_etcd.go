package main

import (
	"context"
	"os/exec"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/recipes"
)

// sessionTTL is the TTL of all contenders' sessions.
const sessionTTL = 15 * time.Second

// lockctlCycle adds client to c, and returns a cycleFunc for its mutex.
func lockctlCycle(c *clientSet, client *recipes.Client, env benchEnv) (cycleFunc, error) {
	mutex, err := client.Mutex(env.name, nil)
	return addClient(c, client.Close, mutex, err)
}

// A dialer connects a lockctl client.
type dialer func(ctx context.Context, env benchEnv, ttl time.Duration) (*recipes.Client, error)

func dialEtcdClient(ctx context.Context, env benchEnv, ttl time.Duration) (*recipes.Client, error) {
	return etcd.Dial(ctx, etcdURL(env), &etcd.Options{TTL: ttl})
}

func lockctlOnEtcd(ctx context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
	client, err := dialEtcdClient(ctx, env, sessionTTL)
	if err != nil {
		return nil, err
	}
	return lockctlCycle(c, client, env)
}

func etcdURL(env benchEnv) string { return "etcd://" + strings.Join(env.backend.addrs(), ",") }

func dialEtcd(c *clientSet, env benchEnv, options ...grpc.DialOption) (*clientv3.Client, error) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: env.backend.addrs(), DialTimeout: startTimeout, Logger: zap.NewNop(), DialOptions: options,
	})
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, client.Close)
	return client, nil
}

// dialSession connects a new etcd client and opens a session on it.
func dialSession(c *clientSet, env benchEnv, options ...grpc.DialOption) (*concurrency.Session, error) {
	client, err := dialEtcd(c, env, options...)
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(int(sessionTTL/time.Second)))
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, session.Close)
	return session, nil
}

func concurrencyMutex(_ context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
	session, err := dialSession(c, env)
	if err != nil {
		return nil, err
	}
	return concurrencyCycle(session, env.name), nil
}

func concurrencyCycle(session *concurrency.Session, name string) cycleFunc {
	mutex := concurrency.NewMutex(session, "/concurrency/"+name)
	return func(ctx context.Context, granted func()) error {
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		granted()
		return mutex.Unlock(ctx)
	}
}

// commandRunner returns a runner with one client that runs a command repeatedly. Each exit counts as a grant.
func commandRunner(command func(ctx context.Context) *exec.Cmd) runner {
	return &clientSet{cycles: []cycleFunc{func(ctx context.Context, granted func()) error {
		err := runQuietly(command(ctx))
		granted()
		return err
	}}}
}

func lockctlHold(ctx context.Context, env benchEnv) (runner, error) {
	lockctl, err := env.workspace.lockctl(ctx)
	if err != nil {
		return nil, err
	}
	return commandRunner(func(ctx context.Context) *exec.Cmd {
		return exec.CommandContext(ctx, lockctl, "hold", "--backend", etcdURL(env), env.name, "--", "true")
	}), nil
}

func etcdctlLock(_ context.Context, env benchEnv) (runner, error) {
	etcdctl, err := testserver.LookPath("etcdctl")
	if err != nil {
		return nil, err
	}
	endpoints := strings.Join(env.backend.addrs(), ",")
	return commandRunner(func(ctx context.Context) *exec.Cmd {
		return exec.CommandContext(ctx, etcdctl, "--endpoints", endpoints, "lock", env.name, "true")
	}), nil
}

// unlockedCommand is the baseline that runs the command without a lock.
func unlockedCommand(context.Context, benchEnv) (runner, error) {
	return commandRunner(func(ctx context.Context) *exec.Cmd { return exec.CommandContext(ctx, "true") }), nil
}
