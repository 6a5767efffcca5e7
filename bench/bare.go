package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// Bare clients send what no lock can do without, by the service's client library: a commit to enter, one to
// leave, and among several clients the event that tells that the one before has left.
//
// Those with the same commits enter and leave by transactions as lockctl does. Those with the same requests also send the reads
// that its guarantees take, and so tell what the requests cost from what its code does. None handles a failure.

// note has the size of what tells of an owner.
var note = strings.Repeat("n", 150)

// withoutPings has a bare client connect as lockctl does.
var withoutPings = []grpc.DialOption{grpc.WithStaticStreamWindowSize(16 << 20), grpc.WithStaticConnWindowSize(16 << 20)}

func bareEtcd(_ context.Context, c *crew, at site) (turn, error) {
	session, err := dialSession(c, at, withoutPings...)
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

	// With the same commits:
	tail   string
	number int                // of the entry, which has a new key each time
	next   string             // the key at which the next client is told that it is the first
	told   clientv3.WatchChan // of the own such key
}

// successors has about the size of the IDs that a release passes on.
var successors = strings.Repeat("s", 200)

func (k *bareKey) name() string { return k.key + strconv.Itoa(k.number) }

func (k *bareKey) enter(ctx context.Context) error {
	client, lease := k.session.Client(), clientv3.WithLease(k.session.Lease())
	k.entered = true
	if k.tail == "" {
		_, err := client.Put(ctx, k.name(), "", lease)
		return err
	}
	k.number++
	_, err := client.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(k.name()), "=", 0)).
		Then(clientv3.OpGet(k.tail), clientv3.OpPut(k.tail, k.name(), lease), clientv3.OpPut(k.name(), note, lease)).Commit()
	return err
}

func (k *bareKey) leave(ctx context.Context) (err error) {
	k.entered = false
	if k.tail == "" {
		_, err = k.session.Client().Delete(ctx, k.name())
		return err
	}
	_, err = k.session.Client().Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(k.next), ">", 0)).
		Then(clientv3.OpDelete(k.name()), clientv3.OpPut(k.next, successors, clientv3.WithIgnoreLease())).Commit()
	return err
}

// watch returns a watch once it is made.
func (k *bareKey) watch(ctx context.Context, key string, opts ...clientv3.OpOption) (clientv3.WatchChan, error) {
	events := k.session.Client().Watch(ctx, key, append(opts, clientv3.WithCreatedNotify())...)
	made := <-events
	return events, made.Err()
}

// A ring is a runner of bare clients of etcd, which take turns in an order that they know beforehand: so none of
// them has to read, and each keeps one watch.
type ring struct {
	crew // for what it closes
	keys []bareKey
}

// ringOf is a floor by its name: bare or sameCommits.
func ringOf(name string) contender {
	return contender{name, report.Floor, func(_ context.Context, at site) (runner, error) { return openRing(at, name == sameCommits) }}
}

func openRing(at site, sameCommits bool) (runner, error) {
	r := &ring{keys: make([]bareKey, at.clients)}
	ctx, cancel := context.WithCancel(context.Background()) // the watches last until close
	r.closers = append(r.closers, func() error { cancel(); return nil })
	keyOf := func(space string, i int) string {
		return fmt.Sprintf("/bare/%s/%s/%d-", space, at.name, (i+at.clients)%at.clients)
	}
	for i := range r.keys {
		k := &r.keys[i]
		session, err := dialSession(&r.crew, at, withoutPings...)
		if err == nil {
			*k = bareKey{session: session, key: keyOf("lock", i)}
			k.before, err = k.watch(ctx, keyOf("lock", i-1), clientv3.WithPrefix(), clientv3.WithFilterPut())
		}
		if err == nil && sameCommits {
			k.tail, k.next = keyOf("tail", 0), keyOf("session", i+1)
			if _, err = session.Client().Put(ctx, keyOf("session", i), "", clientv3.WithLease(session.Lease())); err == nil {
				k.told, err = k.watch(ctx, keyOf("session", i))
			}
		}
		if err != nil {
			return nil, errors.Join(err, r.close())
		}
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
		if k.told != nil {
			select {
			case <-k.told:
			case <-ctx.Done():
				return ctx.Err()
			}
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
	acl, dir := gozk.WorldACL(gozk.PermAll), "/bare/"+at.name
	if err := makeBareDir(conn, dir); err != nil {
		return nil, err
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

func makeBareDir(conn *gozk.Conn, dir string) error {
	for _, node := range []string{"/bare", dir} {
		if _, err := conn.Create(node, nil, 0, gozk.WorldACL(gozk.PermAll)); err != nil && !errors.Is(err, gozk.ErrNodeExists) {
			return err
		}
	}
	return nil
}

// sameElectionOnZK waits until it is the first, reads the waiters for their priorities, and writes that it leads.
func sameElectionOnZK(ctx context.Context, c *crew, at site) (turn, error) {
	conn, err := dialZK(ctx, c, at)
	if err != nil {
		return nil, err
	}
	acl, dir := gozk.WorldACL(gozk.PermAll), "/bare/"+at.name
	return func(_ context.Context, granted func()) error {
		own, err := conn.Create(dir+"/", []byte(note), gozk.FlagEphemeralSequential, acl)
		if err != nil {
			return err
		}
		waiters, err := awaitFirst(conn, dir, own)
		if err != nil {
			return err
		}
		for _, name := range waiters {
			if _, _, err := conn.Get(dir + "/" + name); err != nil {
				return err
			}
		}
		if _, err := conn.Set(own, []byte(note), -1); err != nil {
			return err
		}
		granted()
		return conn.Delete(own, -1)
	}, makeBareDir(conn, dir)
}

func awaitFirst(conn *gozk.Conn, dir, own string) (waiters []string, err error) {
	for {
		names, _, err := conn.Children(dir)
		if err != nil {
			return nil, err
		}
		if slices.Sort(names); dir+"/"+names[0] == own {
			return names[1:], nil
		}
		if err := awaitNodeBefore(conn, dir, own); err != nil {
			return nil, err
		}
	}
}
