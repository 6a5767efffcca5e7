package zk

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A zkSession is one ZooKeeper session on a connection. After an expiry, go-zookeeper silently starts a new session on
// the same connection, so a reply is valid only if the connection still has this session's ID when the reply arrives.
// A connection never returns to an earlier ID.
type zkSession struct {
	conn *conn
	id   int64         // 0 while the session is being opened
	ttl  time.Duration // see effectiveTTL
	root string        // the path for sync requests

	ctx    context.Context // canceled, with a driver error as the cause, when the session ends
	cancel context.CancelCauseFunc

	watches    watchSet
	handoffs   handoffCache
	containers containerLog
	windows    readWindows
	activity   activityLog
	syncs      syncLog
	redials    redialLog
	claimed    bool // a driver.Session uses this session; guarded by store.openSem

	// present means that the session's presence node exists. The loss of an entry clears it, because another client may have
	// deleted that node, and every later waiter would then be reaped too.
	present atomic.Bool

	requested time.Duration // the session timeout that the store asked for; guarded by store.openSem
}

func newZKSession(c *conn, root string) *zkSession {
	z := &zkSession{conn: c, root: root}
	z.ctx, z.cancel = context.WithCancelCause(context.Background())
	z.watches.zk = z
	return z
}

// formatSessionID formats a session ID as ZooKeeper's own tools do.
func formatSessionID(id int64) string { return fmt.Sprintf("0x%x", uint64(id)) }

// open waits until the connection has a session that was alive at some point during the call, and starts monitoring it.
func (z *zkSession) open(ctx context.Context, o *Options) error {
	open := z.openOwn
	if z.conn.transport == nil {
		open = z.openShared
	}
	fired, err := open(ctx, o)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return context.Cause(ctx)
	default:
		return err
	}
	z.syncs.begin()() // the server has just confirmed the session
	z.windows = newReadWindows(z.ttl)
	dials := z.dials() // must be read before callers can set watches
	z.redials.dials = dials
	if !z.conn.calls.Go(func() { z.monitor(dials, o) }) || !z.conn.calls.Go(func() { z.keepExpiryWatch(fired) }) {
		return driver.ErrClosed
	}
	z.conn.calls.Go(z.keepSyncing)
	if z.conn.transport != nil {
		z.conn.calls.Go(z.watches.keepRemovingUnused)
	}
	return nil
}

// openOwn waits for the session of a connection from Dial. That is new, so openOwn sends no request to verify it, and leaves
// the expiry watch to the background.
func (z *zkSession) openOwn(ctx context.Context, o *Options) (<-chan gozk.Event, error) {
	err := retryUntilReply(ctx, func() error { return z.authorize(ctx, o.digestUser(), o.password.Current()) })
	if err == nil {
		err = z.await(ctx, z.conn.transport.Established())
	}
	if err != nil {
		return nil, err
	}
	z.id, z.ttl = z.conn.lib.SessionID(), effectiveTTL(z.conn.transport.SessionTimeout())
	return nil, nil
}

// openShared finds the current session of a user's connection, and returns its expiry watch.
func (z *zkSession) openShared(ctx context.Context, o *Options) (fired <-chan gozk.Event, err error) {
	z.ttl = effectiveTTL(o.TTL)
	err = retryUntilReply(ctx, func() (err error) {
		z.id = 0
		if err = z.authorize(ctx, o.digestUser(), o.password.Current()); err != nil {
			return err
		}
		start := time.Now()
		if err = z.sync(ctx); err != nil {
			return err
		}
		z.activity.reset(start)
		z.id = z.conn.lib.SessionID()
		fired, err = z.setExpiryWatch(ctx) // fails if the session ID has changed
		return asInterrupted(err)          // the connection starts a new session, so retry
	})
	return fired, err
}

// authorize adds digest credentials to the connection once; go-zookeeper resends them on each reconnect. Servers accept
// any credentials, so wrong ones show up only when an ACL rejects a request.
func (z *zkSession) authorize(ctx context.Context, user, password string) error {
	if user == "" || z.conn.authorized {
		return nil
	}
	_, err := call(ctx, z, func() (struct{}, error) {
		return struct{}{}, z.conn.lib.AddAuth("digest", []byte(user+":"+password))
	})
	z.conn.authorized = err == nil
	return err
}

// setExpiryWatch watches a node that is never created, only to be notified when the session ends. An existing node
// would not work, because since ZooKeeper 3.8.4 watching one requires read permission.
func (z *zkSession) setExpiryWatch(ctx context.Context) (<-chan gozk.Event, error) {
	path := z.root + "/Nothing" // space names are lowercase
	fired, err := call(ctx, z, func() (<-chan gozk.Event, error) {
		_, _, fired, err := z.conn.lib.ExistsW(path)
		return fired, err
	})
	return fired, opError("watch", path, err)
}

// keepExpiryWatch cancels z.ctx when go-zookeeper ends the expiry watch, which it sets unless fired is the watch. Session events
// would not do, because go-zookeeper drops them when their channel is full, and the channel of a user's connection belongs to the
// user. The watch also makes every reconnect count as activity; see activityLog.
func (z *zkSession) keepExpiryWatch(fired <-chan gozk.Event) {
	for first := true; ; first, fired = false, nil {
		err := retryUntilReply(z.ctx, func() (err error) {
			if fired == nil {
				fired, err = z.setExpiryWatch(z.ctx)
			}
			return err
		})
		if err != nil {
			if !first && (errors.Is(err, driver.ErrDenied) || isRefused(err)) { // the server has accepted this request before
				err = fmt.Errorf("%w: %w", driver.ErrSessionOver, err)
			}
			z.cancel(err)
			return
		}
		select {
		case ev := <-fired:
			if ev.Type == gozk.EventNotWatching {
				z.cancel(fmt.Errorf("connection: %w", mapError(ev.Err)))
				return
			}
		case <-z.ctx.Done():
			return
		}
	}
}

// monitor cancels z.ctx when the transport of a connection from Dial reports the end of the session. On any connection, it polls
// for reconnects, starting from the given dial count, and fires all watches after each one.
func (z *zkSession) monitor(dials int, o *Options) {
	ticker := time.NewTicker(connCheckInterval)
	defer ticker.Stop()
	defer z.watches.fireAll() // the connection may outlast the session
	denied := context.Background()
	var expired, loss <-chan struct{}
	if t := z.conn.transport; t != nil {
		denied, expired = t.Denied(), t.Expired()
		if o.DisconnectIsLoss {
			loss = t.Lost()
		}
	}
	disconnected := false
	for {
		select {
		case <-ticker.C:
			current := z.dials() // read first, so that the next tick sees any later dial
			if !z.connected() {
				disconnected = true
			} else if disconnected || current != dials {
				disconnected, dials = false, current
				z.redials.age(dials)
				z.watches.fireAll()
			}
		case <-expired: // the expiry watch may not be set yet
			z.cancel(fmt.Errorf("connection: %w", mapError(gozk.ErrSessionExpired)))
			return
		case <-denied.Done(): // only the next session reports ErrDenied, because the credentials may be valid by then
			problem := "cannot reconnect to ZooKeeper: " + context.Cause(denied).Error()
			z.cancel(fmt.Errorf("%w: %s", driver.ErrSessionOver, problem))
			if o.Warn != nil { // holders learn only that the session has ended
				o.Warn(problem)
			}
			return
		case <-loss:
			z.cancel(fmt.Errorf("%w: disconnected", driver.ErrSessionOver))
			return
		case <-z.ctx.Done():
			return
		}
	}
}

// alive reports whether the session is not known to have ended.
func (z *zkSession) alive() bool {
	return z.ctx.Err() == nil && z.conn.lib.SessionID() == z.id
}

// connected reports whether a server is connected and has accepted the session.
func (z *zkSession) connected() bool {
	return z.conn.lib.State() == gozk.StateHasSession
}

// dials returns the number of connection attempts so far. It returns 0 for a user's connection, which has no count.
func (z *zkSession) dials() int {
	if z.conn.transport == nil {
		return 0
	}
	return z.conn.transport.Dials()
}

// errSessionClosed is the cancellation cause of a session that the driver closed.
var errSessionClosed = fmt.Errorf("%w: closed", driver.ErrSessionOver)

// close ends a session that Dial created. It returns nil once a server has confirmed that the session has ended, and
// may be called again after an error.
func (z *zkSession) close(ctx context.Context) error {
	z.cancel(errSessionClosed)
	z.conn.close(ctx)
	return z.conn.transport.EndSession(ctx)
}

// roundTrip sends a request through the pipeline and decodes its reply. Without a usable pipeline, it calls fallback,
// which must make the same request through go-zookeeper.
func roundTrip[T any](ctx context.Context, z *zkSession, req *wire.Request, decode func(*wire.Request) (T, error), fallback func() (T, error)) (T, error) {
	p := z.conn.pipeline()
	if p == nil {
		return call(ctx, z, fallback)
	}
	var zero T
	if err := z.await(ctx, p.Send(&z.conn.calls, req)); err != nil {
		return zero, err
	}
	v, err := decode(req)
	if err = z.checkReply(err); err != nil {
		return zero, err
	}
	return v, nil
}

// await waits until done is closed. It returns an error if ctx is canceled or the session ends first.
func (z *zkSession) await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-z.ctx.Done():
		return context.Cause(z.ctx)
	}
}

// call makes a go-zookeeper request cancelable. If ctx is canceled or the session ends first, the request continues in
// the background and its outcome is unknown.
func call[T any](ctx context.Context, z *zkSession, request func() (T, error)) (T, error) {
	type reply struct {
		v   T
		err error
	}
	replies := make(chan reply, 1)
	var zero T
	if err := z.awaitServer(ctx); err != nil {
		return zero, err
	}
	if !z.conn.calls.Go(func() {
		v, err := request()
		replies <- reply{v, err}
	}) {
		return zero, z.checkReply(driver.ErrClosed)
	}
	select {
	case r := <-replies:
		if err := z.checkReply(r.err); err != nil {
			return zero, err
		}
		return r.v, nil
	case <-ctx.Done():
		return zero, ctx.Err()
	case <-z.ctx.Done():
		return zero, context.Cause(z.ctx)
	}
}

// awaitServer waits until a server is connected, unless the session is being opened. During an outage, go-zookeeper
// would otherwise accumulate the requests of callers that have timed out, each with its goroutine.
func (z *zkSession) awaitServer(ctx context.Context) error {
	for z.id != 0 && !z.connected() {
		switch {
		case ctx.Err() != nil:
			return z.conn.withDialError(ctx.Err())
		case z.ctx.Err() != nil:
			return context.Cause(z.ctx)
		}
		retry.Sleep(ctx, retry.DefaultInitial)
	}
	return nil
}

// checkReply maps the error of a reply, and must be called after the reply has arrived. If the session has ended or
// was replaced, it returns an error even for a successful reply, which may belong to the new session.
func (z *zkSession) checkReply(err error) error {
	if z.ctx.Err() != nil {
		return context.Cause(z.ctx)
	}
	if z.id != 0 && z.conn.lib.SessionID() != z.id {
		return fmt.Errorf("%w: the connection has started a new session", driver.ErrSessionOver)
	}
	return mapError(err)
}

func (z *zkSession) children(ctx context.Context, path string) (wire.Listing, error) {
	v, err := roundTrip(ctx, z, wire.Children(path), (*wire.Request).Listing, func() (v wire.Listing, err error) {
		v.Names, v.Stat, err = z.conn.lib.Children(path)
		return v, err
	})
	return v, opError("list", path, err)
}

func (z *zkSession) get(ctx context.Context, path string) (wire.Node, error) {
	v, err := roundTrip(ctx, z, wire.Get(path), (*wire.Request).Node, func() (v wire.Node, err error) {
		v.Data, v.Stat, err = z.conn.lib.Get(path)
		return v, err
	})
	return v, opError("read", path, err)
}

// statUnreadable returns the stat of a node that the client may not read. Since ZooKeeper 3.8.4, the server reveals
// only that the node exists, and the stat is nil.
func (z *zkSession) statUnreadable(ctx context.Context, path string) (wire.Node, error) {
	stat, err := z.stat(ctx, path)
	if errors.Is(err, driver.ErrDenied) {
		return wire.Node{}, nil
	}
	return wire.Node{Stat: stat}, err
}

// stat returns gozk.ErrNoNode if there is no such node.
func (z *zkSession) stat(ctx context.Context, path string) (*gozk.Stat, error) {
	v, err := call(ctx, z, func() (*gozk.Stat, error) {
		exists, stat, err := z.conn.lib.Exists(path)
		if err == nil && !exists {
			err = gozk.ErrNoNode
		}
		return stat, err
	})
	return v, opError("stat", path, err)
}

// create creates an empty node, unless it exists.
func (z *zkSession) create(ctx context.Context, path string, flag int32, acl []gozk.ACL) error {
	_, err := call(ctx, z, func() (string, error) {
		if flag == gozk.FlagContainer {
			return z.conn.lib.CreateContainer(path, nil, flag, acl)
		}
		return z.conn.lib.Create(path, nil, flag, acl)
	})
	if errors.Is(err, gozk.ErrNodeExists) {
		return nil
	}
	return opError("create", path, err)
}

func (z *zkSession) delete(ctx context.Context, path string) error {
	return z.deleteVersion(ctx, path, anyVersion)
}

// deleteVersion deletes a node if it has the given version, and returns gozk.ErrBadVersion otherwise.
func (z *zkSession) deleteVersion(ctx context.Context, path string, version int32) error {
	req := wire.Delete(path, version)
	_, err := roundTrip(ctx, z, req, (*wire.Request).Empty, func() (struct{}, error) { return struct{}{}, z.conn.lib.Delete(path, version) })
	return opError("delete", path, err)
}

// set writes a node's data if the node has the given version, and returns gozk.ErrBadVersion otherwise.
func (z *zkSession) set(ctx context.Context, path string, data []byte, version int32) (*gozk.Stat, error) {
	req := wire.Set(path, data, version)
	stat, err := roundTrip(ctx, z, req, (*wire.Request).Stat, func() (*gozk.Stat, error) { return z.conn.lib.Set(path, data, version) })
	return stat, opError("write", path, markRefused(err))
}
