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

// The baselines in this file use the store's client library directly, and don't handle failures.
//
// A bare client sends the minimum that any lock needs: one commit to join the queue and one to leave it. Under
// contention, it also waits for its predecessor's delete event. The "same commits" baseline uses lockctl's transactions
// instead. The "same requests" baseline adds the reads that lockctl's guarantees require, which separates the cost of
// the requests from the cost of lockctl's code.

// ownerMetadata is a placeholder with the size of typical owner metadata.
var ownerMetadata = strings.Repeat("n", 150)

// staticWindows fixes gRPC's flow-control windows, as lockctl does, which disables the pings that size them.
var staticWindows = []grpc.DialOption{grpc.WithStaticStreamWindowSize(16 << 20), grpc.WithStaticConnWindowSize(16 << 20)}

func bareEtcd(_ context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
	session, err := dialSession(c, env, staticWindows...)
	if err != nil {
		return nil, err
	}
	own := bareEntry{session: session, key: "/bare/" + env.name}
	return func(ctx context.Context, granted func()) error {
		if err := own.enter(ctx); err != nil {
			return err
		}
		granted()
		return own.leave(ctx)
	}, nil
}

// A bareEntry is a bare client's entry in a wait queue.
type bareEntry struct {
	session     *concurrency.Session
	key         string
	entered     bool
	predecessor clientv3.WatchChan // deletions of the predecessor's key; nil for a single client

	// Only the "same commits" baseline sets these fields.
	tail     string
	seq      int                // gives each new entry a distinct key
	nextKey  string             // written on release to notify the successor
	notified clientv3.WatchChan // the predecessor's writes to its nextKey
}

// successorIDs is a placeholder with about the size of the IDs that a release passes on.
var successorIDs = strings.Repeat("s", 200)

func (e *bareEntry) currentKey() string { return e.key + strconv.Itoa(e.seq) }

func (e *bareEntry) enter(ctx context.Context) error {
	client, lease := e.session.Client(), clientv3.WithLease(e.session.Lease())
	e.entered = true
	if e.tail == "" {
		_, err := client.Put(ctx, e.currentKey(), "", lease)
		return err
	}
	e.seq++
	_, err := client.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(e.currentKey()), "=", 0)).
		Then(clientv3.OpGet(e.tail), clientv3.OpPut(e.tail, e.currentKey(), lease), clientv3.OpPut(e.currentKey(), ownerMetadata, lease)).Commit()
	return err
}

func (e *bareEntry) leave(ctx context.Context) (err error) {
	e.entered = false
	if e.tail == "" {
		_, err = e.session.Client().Delete(ctx, e.currentKey())
		return err
	}
	_, err = e.session.Client().Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(e.nextKey), ">", 0)).
		Then(clientv3.OpDelete(e.currentKey()), clientv3.OpPut(e.nextKey, successorIDs, clientv3.WithIgnoreLease())).Commit()
	return err
}

// watch starts a watch and waits until the server has created it.
func (e *bareEntry) watch(ctx context.Context, key string, opts ...clientv3.OpOption) (clientv3.WatchChan, error) {
	events := e.session.Client().Watch(ctx, key, append(opts, clientv3.WithCreatedNotify())...)
	created := <-events
	return events, created.Err()
}

// A ring is a runner of bare etcd clients that acquire the lock in a fixed order. Because the order is known, no client
// reads the queue, and each keeps one watch on its predecessor.
type ring struct {
	clientSet // used for its closers and stats
	entries   []bareEntry
}

// ringContender returns the baseline with the given name, which is bare or sameCommits.
func ringContender(name string) contender {
	return contender{name, report.Floor, func(_ context.Context, env benchEnv) (runner, error) { return openRing(env, name == sameCommits) }}
}

func openRing(env benchEnv, withTxns bool) (runner, error) {
	r := &ring{entries: make([]bareEntry, env.clients)}
	ctx, cancel := context.WithCancel(context.Background()) // the watches last until close
	r.closers = append(r.closers, func() error { cancel(); return nil })
	keyOf := func(space string, i int) string {
		return fmt.Sprintf("/bare/%s/%s/%d-", space, env.name, (i+env.clients)%env.clients)
	}
	for i := range r.entries {
		e := &r.entries[i]
		session, err := dialSession(&r.clientSet, env, staticWindows...)
		if err == nil {
			*e = bareEntry{session: session, key: keyOf("lock", i)}
			e.predecessor, err = e.watch(ctx, keyOf("lock", i-1), clientv3.WithPrefix(), clientv3.WithFilterPut())
		}
		if err == nil && withTxns {
			e.tail, e.nextKey = keyOf("tail", 0), keyOf("session", i+1)
			if _, err = session.Client().Put(ctx, keyOf("session", i), "", clientv3.WithLease(session.Lease())); err == nil {
				e.notified, err = e.watch(ctx, keyOf("session", i))
			}
		}
		if err != nil {
			return nil, errors.Join(err, r.close())
		}
	}
	last := &r.entries[env.clients-1] // its release lets the first client start
	if err := errors.Join(last.enter(ctx), last.leave(ctx)); err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

// measure leaves the clients in the queue, so that the next call resumes from there.
func (r *ring) measure(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, d+cycleTimeout)
	defer cancel()
	window, cancelWindow := context.WithTimeout(ctx, d)
	defer cancelWindow()
	g, ctx := errgroup.WithContext(ctx)
	times := make([][]time.Duration, len(r.entries))
	start := time.Now()
	for i := range r.entries {
		g.Go(func() error {
			return r.entries[i].runCycles(ctx, window, func() { times[i] = append(times[i], time.Since(start)) })
		})
	}
	err := g.Wait()
	r.grants = times
	return sorted(slices.Concat(times...)), err
}

func (e *bareEntry) runCycles(ctx, window context.Context, granted func()) error {
	for {
		if !e.entered {
			if err := e.enter(ctx); err != nil {
				return err
			}
		}
		select {
		case resp := <-e.predecessor:
			if resp.Err() != nil || len(resp.Events) != 1 {
				return fmt.Errorf("expected one event, got %d, %w", len(resp.Events), resp.Err())
			}
		case <-window.Done():
			return ctx.Err()
		}
		if e.notified != nil {
			select {
			case <-e.notified:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		granted()
		if err := e.leave(ctx); err != nil {
			return err
		}
	}
}

// bareZK derives its predecessor from its own node's sequence number, because the numbers have no gaps.
func bareZK(ctx context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
	conn, err := dialZK(ctx, c, env)
	if err != nil {
		return nil, err
	}
	acl, dir := gozk.WorldACL(gozk.PermAll), "/bare/"+env.name
	if err := createBareDir(conn, dir); err != nil {
		return nil, err
	}
	return func(_ context.Context, granted func()) error {
		own, err := conn.Create(dir+"/", nil, gozk.FlagEphemeral|gozk.FlagSequence, acl)
		if err != nil {
			return err
		}
		if env.clients > 1 {
			if err := awaitPredecessor(conn, dir, own); err != nil {
				return err
			}
		}
		granted()
		return conn.Delete(own, -1)
	}, nil
}

func awaitPredecessor(conn *gozk.Conn, dir, own string) error {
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

func createBareDir(conn *gozk.Conn, dir string) error {
	for _, node := range []string{"/bare", dir} {
		if _, err := conn.Create(node, nil, 0, gozk.WorldACL(gozk.PermAll)); err != nil && !errors.Is(err, gozk.ErrNodeExists) {
			return err
		}
	}
	return nil
}

// sameElectionOnZK sends the requests of a lockctl candidate. It waits until it is first in the queue, reads the
// waiters' priorities, and announces its leadership.
func sameElectionOnZK(ctx context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
	conn, err := dialZK(ctx, c, env)
	if err != nil {
		return nil, err
	}
	acl, dir := gozk.WorldACL(gozk.PermAll), "/bare/"+env.name
	return func(_ context.Context, granted func()) error {
		own, err := conn.Create(dir+"/", []byte(ownerMetadata), gozk.FlagEphemeralSequential, acl)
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
		if _, err := conn.Set(own, []byte(ownerMetadata), -1); err != nil {
			return err
		}
		granted()
		return conn.Delete(own, -1)
	}, createBareDir(conn, dir)
}

func awaitFirst(conn *gozk.Conn, dir, own string) (waiters []string, err error) {
	for {
		names, _, err := conn.Children(dir)
		if err != nil {
			return nil, err
		}
		slices.Sort(names)
		if dir+"/"+names[0] == own {
			return names[1:], nil
		}
		if err := awaitPredecessor(conn, dir, own); err != nil {
			return nil, err
		}
	}
}
