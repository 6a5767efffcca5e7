package zk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A session's part in a queue, in the order in which it goes: Enter, Await until the entry ahead
// is gone, look at what is Ahead then, and Leave. settle.go is for when answers are lost;
// handoff.go saves requests.

// Enter implements driver.Session: it makes a node and looks where it stands.
func (s *session) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	var none driver.Entry
	dir, err := s.store.dir(q)
	if err != nil {
		return none, nil, err
	}
	if !s.entering.Begin() {
		return none, nil, errEnded
	}
	defer s.entering.End()
	backoff := retry.Backoff{Last: lastPause}
	for {
		made, err := s.create(ctx, dir, value)
		if errors.Is(err, driver.ErrSessionFull) {
			return none, nil, err
		}
		if err != nil {
			return none, nil, fmt.Errorf("enter queue: %w", err)
		}
		own := driver.Entry{Queue: q, ID: path.Base(made.path), Session: s.ID(), Value: value, Handle: &ownNode{path: made.path}}
		var ahead *driver.Entry
		err = untilAnswered(ctx, func() (err error) {
			ahead, err = s.place(ctx, dir, &own, made)
			return err
		})
		switch {
		case err == nil:
			return own, ahead, nil
		case errors.Is(err, driver.ErrGone): // someone removed it before it counted for anything
			if err = s.unlisted(ctx, made.path, &backoff); err == nil {
				continue
			}
		case ctx.Err() == nil: // we may not look, so the node must go; Close does it if this fails
			_ = untilAnswered(ctx, func() error { return s.remove(ctx, made.path) })
		}
		return none, nil, fmt.Errorf("enter queue: %w", err)
	}
}

// mostAbsent is how often a queue's node can be missing right after it was made.
const mostAbsent = 3

// create makes a node at the end of a queue, exactly one however many answers
// are lost. On error there is none and will be none, or it is noted as unsettled.
func (s *session) create(ctx context.Context, dir string, value []byte) (creation, error) {
	a, budget := &attempt{dir: dir}, s.zk.conn.budget
	if err := budget.reserve(a, s.store.opts.MaxSessionBytes); err != nil {
		return creation{}, err
	}
	absent := 0 // how often there was nothing to make the node in, although that was made
	backoff := retry.Backoff{Last: lastPause}
	for {
		c, err := s.request(ctx, a, value)
		if err == nil && !refused(c.err) {
			err = s.zk.check(c.err)
		}
		switch {
		case err != nil && (ctx.Err() != nil || permanent(err)):
			s.noteUnsettled(a)
			return creation{}, err
		case err == nil && c.err == nil:
			budget.commit(a, s, c.path)
			return c, nil
		case errors.Is(c.err, gozk.ErrNoNode) && absent == mostAbsent:
			absent = 0 // someone removes it all the time, or this server does not have what others have
			s.switchServer()
		case errors.Is(c.err, gozk.ErrNoNode):
			making, cancel := context.WithTimeout(ctx, s.TTL()/4) // a member that has lost the nodes above never answers
			err := s.store.makeDir(making, s.zk, dir)
			cancel()
			switch {
			case err == nil:
				absent++ // it may have been empty, and removed
				continue
			case permanent(err) || ctx.Err() != nil:
				budget.cancel(a)
				return creation{}, err
			}
		case refused(c.err):
			budget.cancel(a)
			return creation{}, at("create node in", dir, translate(c.err))
		}
		backoff.Pause(ctx)
		path, err := s.settle(ctx, a)
		switch {
		case err != nil:
			s.noteUnsettled(a)
			return creation{}, err
		case path != "":
			budget.commit(a, s, path)
			return creation{path: path}, nil
		}
	}
}

// A creation is the answer to a request to make a node.
type creation struct {
	path string
	err  error

	czxid uint64  // 0 if it is not known
	list  listing // of the queue right after it; empty if there is none
}

// request asks the server to make the node. Its error says that the answer was
// not awaited.
func (s *session) request(ctx context.Context, a *attempt, value []byte) (creation, error) {
	prefix := newPrefix()
	a.prefixes = append(a.prefixes, prefix)
	path := a.dir + "/" + prefix
	if p := s.zk.conn.dialer.pipeline(); p != nil { // the listing need not wait for the answer
		create, list := createRequest(path, value, gozk.FlagEphemeralSequential, s.store.opts.ACL), readRequest(opGetChildren2, a.dir)
		if err := s.zk.await(ctx, p.send(&s.zk.conn.calls, create, list)); err != nil {
			return creation{}, err
		}
		c := creation{czxid: uint64(create.zxid)}
		c.path, c.err = result(create, (*fields).string)
		c.list, _ = result(list, (*fields).listing) // or it is asked for again
		return c, nil
	}
	answers := make(chan creation, 1)
	if !s.zk.conn.calls.Go(func() {
		path, err := s.zk.conn.lib.Create(path, value, gozk.FlagEphemeralSequential, s.store.opts.ACL)
		answers <- creation{path: path, err: coded(err)}
	}) {
		return creation{}, driver.ErrClosed
	}
	var err error
	select {
	case c := <-answers:
		return c, nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-s.zk.ctx.Done():
		err = context.Cause(s.zk.ctx)
	}
	a.pending = answers
	return creation{}, err
}

// place fills in own's revision and returns the entry ahead.
//
// A pipeline sees the revision in the answer to the creation. Without one, who is alone in the queue
// takes that of the last change of the node's children: it is our own creation or later, and whoever enters after the
// listing changes them later still. The request create2 would tell it too, but a member that has lost the queue's node
// never answers that.
func (s *session) place(ctx context.Context, dir string, own *driver.Entry, made creation) (*driver.Entry, error) {
	queue, list := contenders(made.list.names, false), made.list
	if find(queue, own.ID) < 0 || ambiguous(queue) {
		var err error
		if queue, list, err = s.queue(ctx, dir); err != nil {
			return nil, err
		}
	}
	i, czxid := find(queue, own.ID), made.czxid
	if i == 0 {
		s.zk.turns.noteListing(own.ID, list)
	}
	if czxid == 0 && len(queue) == 1 {
		czxid = uint64(list.stat.Pzxid)
	}
	own.Revision, own.Version, own.Alone = czxid, czxid, len(queue) == 1
	switch {
	case i < 0:
		return nil, driver.ErrGone
	case czxid != 0:
		ahead, err := s.nearest(ctx, own.Queue, dir, queue[:i])
		if ahead != nil && ahead.ID == queue[0].name {
			s.watchOwn(dir, own.Handle.(*ownNode))
		}
		return ahead, err
	}
	var (
		ahead    *driver.Entry
		aheadErr error
		wg       sync.WaitGroup
	)
	wg.Go(func() { ahead, aheadErr = s.nearest(ctx, own.Queue, dir, queue[:i]) })
	stat, err := s.zk.stat(ctx, made.path)
	wg.Wait()
	switch {
	case errors.Is(err, gozk.ErrNoNode):
		return nil, driver.ErrGone
	case err != nil:
		return nil, err
	case aheadErr != nil:
		return nil, aheadErr
	}
	own.Revision, own.Version, own.Created = uint64(stat.Czxid), uint64(stat.Mzxid), created(stat)
	return ahead, nil
}

// queue lists those who stand in a queue, in order.
func (s *session) queue(ctx context.Context, dir string) ([]contender, listing, error) {
	list, err := s.zk.children(ctx, dir)
	if err != nil {
		return nil, list, ignoreNoNode(err) // a node without children may be removed at any time
	}
	queue := contenders(list.names, false)
	if ambiguous(queue) {
		queue, err = s.zk.byCreation(ctx, dir, queue)
	}
	return queue, list, err
}

// byCreation orders contenders whose numbers don't tell their order. Those that
// have gone in the meantime are left out.
func (z *zkSession) byCreation(ctx context.Context, dir string, queue []contender) ([]contender, error) {
	err := each(ctx, len(queue), func(ctx context.Context, i int) error {
		stat, err := z.stat(ctx, dir+"/"+queue[i].name)
		if err == nil {
			queue[i].czxid = stat.Czxid
		}
		return ignoreNoNode(err)
	})
	queue = slices.DeleteFunc(queue, func(c contender) bool { return c.czxid == 0 })
	slices.SortFunc(queue, func(a, b contender) int { return cmp.Compare(a.czxid, b.czxid) })
	return queue, err
}

// nearest returns the last of the contenders that still exists, with a watch on
// it if it may be read. Nobody can join in front of others, so a contender that is gone
// needs no new listing: the one before is next.
func (s *session) nearest(ctx context.Context, q driver.Queue, dir string, queue []contender) (*driver.Entry, error) {
	for i := len(queue) - 1; i >= 0; i-- {
		entry, err := s.watched(ctx, q, dir, queue[i].name)
		if !errors.Is(err, gozk.ErrNoNode) {
			return entry, err
		}
	}
	return nil, nil
}

func (s *session) watched(ctx context.Context, q driver.Queue, dir, name string) (*driver.Entry, error) {
	path := dir + "/" + name
	w, _, err := s.zk.watches.set(ctx, watchData, path)
	if errors.Is(err, driver.ErrDenied) {
		n, err := s.zk.closed(ctx, path)
		entry := entryOf(q, name, n)
		return &entry, err
	}
	if err != nil {
		return nil, err
	}
	entry := entryOf(q, name, node{w.data, w.stat})
	entry.Handle = w
	return &entry, nil
}

// Await implements driver.Session. The watch is on the node's data, because such
// a watch is refused when there is no node; one that waits for existence would
// stay behind for a node that never comes back.
//
// A watch that was set before the version came to be should have fired. It has missed
// that, see lookEvery, or is about to; in either case it is of no use any more.
func (s *session) Await(ctx context.Context, other driver.Entry) error {
	w, watched := other.Handle.(*watch)
	if !watched {
		dir, err := s.store.dir(other.Queue)
		if err != nil {
			return err
		}
		w, _, err = s.zk.watches.set(ctx, watchData, dir+"/"+other.ID)
		switch {
		case errors.Is(err, gozk.ErrNoNode):
			return nil
		case errors.Is(err, driver.ErrDenied):
			return s.awaitClosed(ctx, dir, other.ID)
		case err != nil:
			return err
		case uint64(w.stat.Mzxid) < other.Version:
			s.zk.watches.drop(w)
		}
	}
	for uint64(w.stat.Mzxid) == other.Version {
		select {
		case <-w.fired():
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-s.zk.recheck():
			stat, err := s.zk.stat(ctx, w.key.path)
			if errors.Is(err, gozk.ErrNoNode) || err == nil && uint64(stat.Mzxid) != other.Version {
				s.zk.watches.drop(w) // it has missed that
				return nil
			}
		}
	}
	return nil
}

// awaitClosed waits until an entry is gone that may not be read, and so not be watched: by a watch
// on the queue. It returns now and then, as the entry may have changed.
func (s *session) awaitClosed(ctx context.Context, dir, name string) error {
	late := time.NewTimer(retry.Jitter(deniedEvery))
	defer late.Stop()
	for {
		names, changed, err := s.zk.watches.children(ctx, dir)
		if err != nil || !slices.Contains(names, name) {
			return ignoreNoNode(err)
		}
		select {
		case <-changed:
		case <-late.C:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Ahead implements driver.Session.
func (s *session) Ahead(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	dir, err := s.store.dir(own.Queue)
	if err != nil {
		return nil, err
	}
	queue, list, err := s.queue(ctx, dir)
	if err != nil {
		return nil, err
	}
	i := find(queue, own.ID)
	if i < 0 { // removed by someone, or with the session, which the server may not have told yet
		if err := s.zk.sync(ctx); err != nil {
			return nil, err
		}
		s.zk.conn.budget.release(dir + "/" + own.ID)
		return nil, driver.ErrGone
	}
	if i == 0 {
		s.zk.turns.noteListing(own.ID, list)
	}
	return s.nearest(ctx, own.Queue, dir, queue[:i])
}

// Update implements driver.Session. A canceled write may still be in flight, so each write is
// conditional on the node's version. Update writes even if the node already has the value: only a new
// version keeps the earlier writes from being applied afterward.
func (s *session) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	node, ok := own.Handle.(*ownNode)
	if !ok {
		return own, invalid("entry", "was not returned by Enter")
	}
	for {
		stat, err := s.zk.set(ctx, node.path, value, node.version.Load())
		written := err == nil
		if errors.Is(err, gozk.ErrBadVersion) { // an earlier write was applied, and its reply was lost or not awaited
			stat, err = s.zk.stat(ctx, node.path)
		}
		switch {
		case errors.Is(err, gozk.ErrNoNode):
			s.zk.conn.budget.release(node.path)
			return own, driver.ErrGone
		case err != nil:
			return own, err
		}
		node.version.Store(stat.Version)
		if written {
			own.Value, own.Version = value, uint64(stat.Mzxid)
			return own, nil
		}
	}
}

// Leave implements driver.Session. The name of a node is never used twice, so
// deleting it can't hit another's.
func (s *session) Leave(ctx context.Context, own driver.Entry) error {
	dir, err := s.store.dir(own.Queue)
	if err != nil {
		return err
	}
	return s.remove(ctx, dir+"/"+own.ID)
}

func (s *session) remove(ctx context.Context, path string) error {
	err := s.zk.delete(ctx, path)
	gone := errors.Is(err, gozk.ErrNoNode)
	if err == nil || gone {
		s.zk.conn.budget.release(path)
	}
	if gone {
		return driver.ErrGone
	}
	return err
}
