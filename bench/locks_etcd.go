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
	"github.com/lockctl/lockctl/recipes"
)

// sessionTTL is the TTL of all contenders' sessions.
const sessionTTL = 15 * time.Second

// takeTurns is the turn of a client of ours.
func takeTurns(c *crew, client *recipes.Client, at site) (turn, error) {
	mutex, err := client.Mutex(at.name, nil)
	return enlisted(c, client.Close, mutex, err)
}

// dialer makes a client of ours.
type dialer func(ctx context.Context, at site, ttl time.Duration) (*recipes.Client, error)

func dialEtcdClient(ctx context.Context, at site, ttl time.Duration) (*recipes.Client, error) {
	return etcd.Dial(ctx, etcdURL(at), &etcd.Options{TTL: ttl})
}

func lockctlOnEtcd(ctx context.Context, c *crew, at site) (turn, error) {
	client, err := dialEtcdClient(ctx, at, sessionTTL)
	if err != nil {
		return nil, err
	}
	return takeTurns(c, client, at)
}

func etcdURL(at site) string { return "etcd://" + strings.Join(at.service.addrs(), ",") }

func dialEtcd(c *crew, at site, options ...grpc.DialOption) (*clientv3.Client, error) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: at.service.addrs(), DialTimeout: startTimeout, Logger: zap.NewNop(), DialOptions: options,
	})
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, client.Close)
	return client, nil
}

// dialSession returns the session of a new client of etcd.
func dialSession(c *crew, at site, options ...grpc.DialOption) (*concurrency.Session, error) {
	client, err := dialEtcd(c, at, options...)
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

func concurrencyMutex(_ context.Context, c *crew, at site) (turn, error) {
	session, err := dialSession(c, at)
	if err != nil {
		return nil, err
	}
	mutex := concurrency.NewMutex(session, "/concurrency/"+at.name)
	return func(ctx context.Context, granted func()) error {
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		granted()
		return mutex.Unlock(ctx)
	}, nil
}

// commandCrew is a crew of one that runs a command again and again; the moment
// of a grant is its end.
func commandCrew(command func(ctx context.Context) *exec.Cmd) runner {
	return &crew{turns: []turn{func(ctx context.Context, granted func()) error {
		err := output(command(ctx))
		granted()
		return err
	}}}
}

func lockctlHold(ctx context.Context, at site) (runner, error) {
	lockctl, err := at.workspace.lockctl(ctx)
	if err != nil {
		return nil, err
	}
	return commandCrew(func(ctx context.Context) *exec.Cmd {
		return exec.CommandContext(ctx, lockctl, "hold", "--backend", etcdURL(at), at.name, "--", "true")
	}), nil
}

func etcdctlLock(_ context.Context, at site) (runner, error) {
	etcdctl, err := installed("etcdctl")
	if err != nil {
		return nil, err
	}
	endpoints := strings.Join(at.service.addrs(), ",")
	return commandCrew(func(ctx context.Context) *exec.Cmd {
		return exec.CommandContext(ctx, etcdctl, "--endpoints", endpoints, "lock", at.name, "true")
	}), nil
}

// onlyTrue is the command without a lock.
func onlyTrue(context.Context, site) (runner, error) {
	return commandCrew(func(ctx context.Context) *exec.Cmd { return exec.CommandContext(ctx, "true") }), nil
}
