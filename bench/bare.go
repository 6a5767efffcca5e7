package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	gozk "github.com/go-zookeeper/zk"
	goredis "github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"golang.org/x/sync/errgroup"
)

// Bare clients send what no lock can do without, by the service's client library: a commit to enter, one to
// leave, and among several clients the event that tells that the one before has left.

func bareEtcd(_ context.Context, c *crew, at site) (turn, error) {
	session, err := dialSession(c, at)
	if err != nil {
		return nil, err
	}
	own := bareKey{session: session, key: "/bare/" + at.name}
	return func(ctx context.Context, granted func()) error {
		if err := own.enter(ctx); err != nil {
			return err
		}
		granted()
		return own.leave(ctx)
	}, nil
}

// A bareKey is a bare client's entry in a queue.
type bareKey struct {
	session *concurrency.Session
	key     string
	entered bool
	before  clientv3.WatchChan // tells that the key of the one before is gone; nil for a client alone
}

func (k *bareKey) enter(ctx context.Context) error {
	_, err := k.session.Client().Put(ctx, k.key, "", clientv3.WithLease(k.session.Lease()))
	k.entered = err == nil
	return err
}

func (k *bareKey) leave(ctx context.Context) error {
	_, err := k.session.Client().Delete(ctx, k.key)
	k.entered = false
	return err
}

// A ring is a runner of bare clients of etcd, which take turns in an order that they know beforehand: so none of
// them has to read, and each keeps one watch.
type ring struct {
	crew // for what it closes
	keys []bareKey
}

func openRing(_ context.Context, at site) (runner, error) {
	r := &ring{keys: make([]bareKey, at.clients)}
	ctx, cancel := context.WithCancel(context.Background()) // the watches last until close
	r.closers = append(r.closers, func() error { cancel(); return nil })
	keyOf := func(i int) string { return fmt.Sprintf("/bare/%s/%d", at.name, (i+at.clients)%at.clients) }
	for i := range r.keys {
		session, err := dialSession(&r.crew, at)
		if err != nil {
			return nil, errors.Join(err, r.close())
		}
		before := session.Client().Watch(ctx, keyOf(i-1), clientv3.WithFilterPut(), clientv3.WithCreatedNotify())
		if resp := <-before; resp.Err() != nil {
			return nil, errors.Join(resp.Err(), r.close())
		}
		r.keys[i] = bareKey{session: session, key: keyOf(i), before: before}
	}
	last := &r.keys[at.clients-1] // it has had its turn
	if err := errors.Join(last.enter(ctx), last.leave(ctx)); err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

// measure leaves the clients in the queue, where the next one finds them.
func (r *ring) measure(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, d+patience)
	defer cancel()
	over, end := context.WithTimeout(ctx, d)
	defer end()
	g, ctx := errgroup.WithContext(ctx)
	moments := make([][]time.Duration, len(r.keys))
	start := time.Now()
	for i := range r.keys {
		g.Go(func() error {
			return r.keys[i].takeTurns(ctx, over, func() { moments[i] = append(moments[i], time.Since(start)) })
		})
	}
	err := g.Wait()
	r.changes = changesHands(moments)
	return sorted(slices.Concat(moments...)), err
}

func (k *bareKey) takeTurns(ctx, over context.Context, granted func()) error {
	for {
		if !k.entered {
			if err := k.enter(ctx); err != nil {
				return err
			}
		}
		select {
		case resp := <-k.before:
			if resp.Err() != nil || len(resp.Events) != 1 {
				return fmt.Errorf("expected one event, got %d, %w", len(resp.Events), resp.Err())
			}
		case <-over.Done():
			return ctx.Err()
		}
		granted()
		if err := k.leave(ctx); err != nil {
			return err
		}
	}
}

// bareZK knows whom it follows by the number that the service gives to its node: nodes are numbered without gaps.
func bareZK(ctx context.Context, c *crew, at site) (turn, error) {
	conn, err := dialZK(ctx, c, at)
	if err != nil {
		return nil, err
	}
	acl := gozk.WorldACL(gozk.PermAll)
	dir := "/bare/" + at.name
	for _, parent := range []string{"/bare", dir} {
		if _, err := conn.Create(parent, nil, 0, acl); err != nil && !errors.Is(err, gozk.ErrNodeExists) {
			return nil, err
		}
	}
	return func(_ context.Context, granted func()) error {
		own, err := conn.Create(dir+"/", nil, gozk.FlagEphemeral|gozk.FlagSequence, acl)
		if err != nil {
			return err
		}
		if at.clients > 1 {
			if err := awaitNodeBefore(conn, dir, own); err != nil {
				return err
			}
		}
		granted()
		return conn.Delete(own, -1)
	}, nil
}

func awaitNodeBefore(conn *gozk.Conn, dir, own string) error {
	number, err := strconv.Atoi(own[len(dir)+1:])
	if err != nil {
		return err
	}
	_, _, gone, err := conn.GetW(fmt.Sprintf("%s/%010d", dir, number-1))
	switch {
	case errors.Is(err, gozk.ErrNoNode):
		return nil
	case err != nil:
		return err
	}
	return (<-gone).Err
}

// bareRedis sets a key that is not there, and deletes it and says so. Who finds it there waits for the message.
func bareRedis(ctx context.Context, c *crew, at site, addrs []string) (turn, error) {
	client := dialGoRedis(c, addrs[0])
	name := "bare:" + at.name
	var released <-chan *goredis.Message
	if at.clients > 1 {
		heard := client.Subscribe(ctx, name)
		c.closers = append(c.closers, heard.Close)
		if _, err := heard.Receive(ctx); err != nil { // that it has subscribed
			return nil, err
		}
		released = heard.Channel()
	}
	return func(ctx context.Context, granted func()) error {
		for {
			err := client.SetArgs(ctx, name, "1", goredis.SetArgs{Mode: "NX", TTL: sessionTTL}).Err()
			if err == nil {
				break
			}
			if !errors.Is(err, goredis.Nil) {
				return err
			}
			select {
			case <-released:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		granted()
		_, err := client.Pipelined(ctx, func(both goredis.Pipeliner) error {
			both.Del(ctx, name)
			both.Publish(ctx, name, "")
			return nil
		})
		return err
	}, nil
}
