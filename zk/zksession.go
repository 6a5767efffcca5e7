package zk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A zkSession is one ZooKeeper session, on a connection. After an expiry go-zookeeper
// makes a new session on the same connection without asking, so every answer
// counts only if the connection still has this session's id when it is in.
// The id never goes back to an earlier one.
type zkSession struct {
	conn *conn
	id   int64         // 0 while the session is being opened
	ttl  time.Duration // see ttlOf
	root string        // what sync is asked about

	ctx context.Context // ends with the session; its cause is a driver error
	end context.CancelCauseFunc

	watches watches
	turns   turns
	taken   bool // a driver.Session was made of it; guarded by the store

	mu   sync.Mutex
	last time.Time // the start of the last request that is known to have arrived
	busy time.Time // since when such requests have come without a longer silence
}

func newZKSession(c *conn, root string) *zkSession {
	z := &zkSession{conn: c, root: root}
	z.ctx, z.end = context.WithCancelCause(context.Background())
	z.watches.zk = z
	return z
}

// nameOf is a session id as ZooKeeper's own tools show it.
func nameOf(id int64) string { return fmt.Sprintf("0x%x", uint64(id)) }

// open waits for the connection to have a session, which was alive at some moment after open was
// called, and has its end noticed.
func (z *zkSession) open(ctx context.Context, o *Options) error {
	z.ttl = ttlOf(o.TTL)
	var fired <-chan gozk.Event
	err := untilAnswered(ctx, func() (err error) {
		z.id = 0
		if err = z.authorize(ctx, o.User, o.password.Now()); err != nil {
			return err
		}
		start := time.Now()
		if err = z.sync(ctx); err != nil {
			return err
		}
		z.silence(start)
		z.id = z.conn.lib.SessionID()
		fired, err = z.endWatch(ctx) // compares the ids
		if z.conn.dialer == nil {
			err = resumable(err) // the user's connection has a new one
		}
		return err
	})
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return context.Cause(ctx)
	default:
		return err
	}
	var loss <-chan struct{}
	if d := z.conn.dialer; d != nil {
		z.ttl = ttlOf(d.timeoutGranted())
		if o.DisconnectIsLoss {
			loss = d.lost
		}
	}
	conns := z.conns() // before the session has watches
	if !z.conn.calls.Go(func() { z.watchEnd(fired, loss, conns) }) {
		return driver.ErrClosed
	}
	return nil
}

// authorize adds digest credentials, once; the library repeats them whenever it
// connects. Servers take any credentials: whether they help is seen when an ACL
// asks for them.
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

// endWatch sets a watch on a node that nobody makes: it is there to be told when the session is
// over. From ZooKeeper 3.8.4 on a watch on a node that exists needs the right to read it.
func (z *zkSession) endWatch(ctx context.Context) (<-chan gozk.Event, error) {
	path := z.root + "/Nothing" // names of spaces have no capitals
	fired, err := call(ctx, z, func() (<-chan gozk.Event, error) {
		_, _, fired, err := z.conn.lib.ExistsW(path)
		return fired, err
	})
	return fired, at("watch", path, err)
}

// watchEnd notices the end of the session. It uses a watch, because the
// library drops events when their channel is full, and the channel of the user's
// connection is the user's. loss, if not nil, is closed when a disconnect is to
// count as the end.
//
// It also looks every lookEvery whether there is another connection than there was,
// conns, and has those who wait for watches look then.
func (z *zkSession) watchEnd(fired <-chan gozk.Event, loss <-chan struct{}, conns int) {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	defer z.watches.doubt() // the connection may outlast the session
	away := false
	for {
		select {
		case <-look.C:
			now := z.conns() // first, so that one that begins after that is seen the next time
			if !z.connected() {
				away = true
			} else if away || now != conns {
				away, conns = false, now
				z.watches.doubt()
			}
			continue
		case ev := <-fired:
			if ev.Type == gozk.EventNotWatching {
				z.end(fmt.Errorf("connection: %w", translate(ev.Err)))
				return
			}
		case <-loss:
			z.end(fmt.Errorf("%w: disconnected", driver.ErrSessionOver))
			return
		case <-z.ctx.Done():
			return
		}
		err := untilAnswered(z.ctx, func() (err error) {
			fired, err = z.endWatch(z.ctx)
			return err
		})
		if err != nil {
			if errors.Is(err, driver.ErrDenied) || refused(err) { // which this request is not, by ZooKeeper's rules
				err = fmt.Errorf("%w: %w", driver.ErrSessionOver, err)
			}
			z.end(err)
			return
		}
	}
}

// alive reports whether nothing is known of the session's end.
func (z *zkSession) alive() bool {
	return z.ctx.Err() == nil && z.conn.lib.SessionID() == z.id
}

// connected reports whether a server is connected and knows the session.
func (z *zkSession) connected() bool {
	return z.conn.lib.State() == gozk.StateHasSession
}

// conns is how many connections were begun for the session; the user's connection does not
// tell.
func (z *zkSession) conns() int {
	if z.conn.dialer == nil {
		return 0
	}
	return z.conn.dialer.conns()
}

// errEnded is the cause of the end of a session that we have ended ourselves.
var errEnded = fmt.Errorf("%w: closed", driver.ErrSessionOver)

// close ends a session of our own. It returns nil when the service has confirmed
// that, by whatever way, and may be called again after an error.
func (z *zkSession) close(ctx context.Context) error {
	z.end(errEnded)
	if z.conn.close(ctx); z.conn.dialer.isOver() {
		return nil
	}
	return z.conn.dialer.endSession(ctx)
}

// ask is call for a request that goes by the pipeline where there is one.
func ask[T any](ctx context.Context, z *zkSession, e *exchange, read func(*fields) T, byLibrary func() (T, error)) (T, error) {
	p := z.conn.dialer.pipeline()
	if p == nil {
		return call(ctx, z, byLibrary)
	}
	var none T
	if err := z.await(ctx, p.send(&z.conn.calls, e)); err != nil {
		return none, err
	}
	v, err := result(e, read)
	if err = z.check(err); err != nil {
		return none, err
	}
	return v, nil
}

// await returns nil when done is closed, unless the context or the session ends first.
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

// call runs a request of the library. When a context ends first the request goes
// on, and what it does then is not known.
func call[T any](ctx context.Context, z *zkSession, request func() (T, error)) (T, error) {
	type answer struct {
		v   T
		err error
	}
	answers := make(chan answer, 1)
	var none T
	if err := z.awaitServer(ctx); err != nil {
		return none, err
	}
	if !z.conn.calls.Go(func() {
		v, err := request()
		answers <- answer{v, err}
	}) {
		return none, z.check(driver.ErrClosed)
	}
	select {
	case a := <-answers:
		if err := z.check(a.err); err != nil {
			return none, err
		}
		return a.v, nil
	case <-ctx.Done():
		return none, ctx.Err()
	case <-z.ctx.Done():
		return none, context.Cause(z.ctx)
	}
}

// awaitServer waits until a server is connected, unless the session is being opened. The library
// keeps a request that it can't send, and its goroutine, for as long as there is no server,
// however many callers have given up.
func (z *zkSession) awaitServer(ctx context.Context) error {
	for z.id != 0 && !z.connected() {
		switch {
		case ctx.Err() != nil:
			return z.conn.unconnected(ctx.Err())
		case z.ctx.Err() != nil:
			return context.Cause(z.ctx)
		}
		retry.Sleep(ctx, retry.First)
	}
	return nil
}

// check is to be called when an answer is in. Whatever it says, it says nothing
// about this session if the connection has another one by now.
func (z *zkSession) check(err error) error {
	if z.ctx.Err() != nil {
		return context.Cause(z.ctx)
	}
	if z.id != 0 && z.conn.lib.SessionID() != z.id {
		return fmt.Errorf("%w: the connection has started a new session", driver.ErrSessionOver)
	}
	return translate(err)
}

type listing struct {
	names []string
	stat  *gozk.Stat
}

type node struct {
	data []byte
	stat *gozk.Stat
}

func (z *zkSession) children(ctx context.Context, path string) (listing, error) {
	v, err := ask(ctx, z, readRequest(opGetChildren2, path), (*fields).listing, func() (v listing, err error) {
		v.names, v.stat, err = z.conn.lib.Children(path)
		return v, err
	})
	return v, at("list", path, err)
}

func (z *zkSession) get(ctx context.Context, path string) (node, error) {
	v, err := ask(ctx, z, readRequest(opGetData, path), (*fields).node, func() (v node, err error) {
		v.data, v.stat, err = z.conn.lib.Get(path)
		return v, err
	})
	return v, at("read", path, err)
}

// closed is what the service tells of a node that may not be read: from ZooKeeper 3.8.4 on nothing
// but that it exists.
func (z *zkSession) closed(ctx context.Context, path string) (node, error) {
	stat, err := z.stat(ctx, path)
	if errors.Is(err, driver.ErrDenied) {
		return node{}, nil
	}
	return node{stat: stat}, err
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
	return v, at("stat", path, err)
}

// create makes a node, unless it exists.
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
	return at("create", path, err)
}

func (z *zkSession) delete(ctx context.Context, path string) error {
	e := &exchange{op: opDelete, body: appendInt32(appendString(nil, path), anyVersion)}
	_, err := ask(ctx, z, e, (*fields).nothing, func() (struct{}, error) { return struct{}{}, z.conn.lib.Delete(path, anyVersion) })
	return at("delete", path, err)
}

// set writes a node's data if the node has the given version, and returns gozk.ErrBadVersion otherwise.
func (z *zkSession) set(ctx context.Context, path string, data []byte, version int32) (*gozk.Stat, error) {
	e := &exchange{op: opSetData, body: appendInt32(appendData(appendString(nil, path), data), version)}
	stat, err := ask(ctx, z, e, (*fields).stat, func() (*gozk.Stat, error) { return z.conn.lib.Set(path, data, version) })
	return stat, at("write", path, declined(err))
}
