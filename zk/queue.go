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

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A lock calls Enter, then alternates between Await and Ahead until its entry has no predecessor, and finally calls
// Leave. resolve.go handles lost replies, and handoff.go has the fast path for contended locks.

// Enter implements driver.Session. It creates a node and finds its predecessor.
func (s *session) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	return s.enter(ctx, q, value, nodeForm{}, s.locate)
}

// A locateFunc sets the revision of a new entry, and returns its predecessor. See session.locate.
type locateFunc func(ctx context.Context, dir string, own *driver.Entry, created createResult) (*driver.Entry, error)

// enter creates a node and passes it to locate.
func (s *session) enter(ctx context.Context, q driver.Queue, value []byte, form nodeForm, locate locateFunc) (driver.Entry, *driver.Entry, error) {
	var zero driver.Entry
	dir, err := s.store.dir(q)
	if err != nil {
		return zero, nil, err
	}
	if !s.entering.Begin() {
		return zero, nil, errSessionClosed
	}
	defer s.entering.End()
	if err := retryUntilReply(ctx, func() error { return s.store.loadSharedACL(ctx, s.zk, dir) }); err != nil {
		return zero, nil, fmt.Errorf("enter queue: %w", err)
	}
	form.foreign = q.Raw != ""
	backoff := retry.Backoff{Max: maxBackoff}
	for unlisted := false; ; unlisted = true {
		created, err := s.create(ctx, dir, value, form)
		if errors.Is(err, driver.ErrSessionFull) {
			return zero, nil, err
		}
		if err != nil {
			return zero, nil, fmt.Errorf("enter queue: %w", markRefused(err))
		}
		own, ahead, err := s.finishEnter(ctx, driver.Entry{Queue: q, Value: value, Repeated: unlisted || created.repeated}, created, locate, &backoff)
		if !errors.Is(err, errUnlisted) {
			return own, ahead, err
		}
	}
}

// errUnlisted means that a new node was missing from its queue, and no longer exists. No caller has seen it, so Enter can start over.
var errUnlisted = errors.New("the new node was not listed")

// finishEnter completes an entry, of which at most Queue, Value and Repeated are set, once its node has been created.
func (s *session) finishEnter(ctx context.Context, own driver.Entry, created createResult, locate locateFunc, backoff *retry.Backoff) (driver.Entry, *driver.Entry, error) {
	own.ID, own.Session, own.Handle = path.Base(created.path), s.ID(), &ownNode{path: created.path, createdDir: created.withDir}
	var ahead *driver.Entry
	err := retryUntilReply(ctx, func() (err error) {
		ahead, err = locate(ctx, path.Dir(created.path), &own, created)
		return err
	})
	switch {
	case err == nil:
		return own, ahead, nil
	case errors.Is(err, driver.ErrGone):
		err = cmp.Or(s.removeUnlisted(ctx, created.path, backoff), errUnlisted)
	case ctx.Err() == nil: // the queue is unreadable, so remove the node; if that fails, Close removes it
		_ = retryUntilReply(ctx, func() error { return s.remove(ctx, created.path) })
	}
	return driver.Entry{}, nil, fmt.Errorf("enter queue: %w", err)
}

// maxDirMissing is how many times a newly created queue node may be missing before create switches servers.
const maxDirMissing = 3

// create appends exactly one node to a queue, however many replies are lost. On error, either no node exists or ever
// will, or the attempt is recorded as unresolved.
func (s *session) create(ctx context.Context, dir string, value []byte, form nodeForm) (createResult, error) {
	a, budget := &attempt{dir: dir, nodeForm: form, marking: s.store.marksReleasesIn(dir)}, s.zk.conn.budget
	if err := budget.reserve(a, s.store.opts.MaxSessionBytes); err != nil {
		return createResult{}, err
	}
	dirMissing, repeated := 0, false
	backoff := retry.Backoff{Max: maxBackoff}
	for send := s.sendGuessingDir; ; send = s.sendCreate {
		c, err := send(ctx, a, value)
		if err == nil && !isRefused(c.err) {
			err = s.zk.checkReply(c.err)
		}
		switch {
		case err != nil && (ctx.Err() != nil || isPermanent(err)):
			s.addUnresolved(a)
			return createResult{}, err
		case err == nil && c.err == nil:
			budget.commit(a, s, c.path)
			c.repeated = repeated
			return c, nil
		case errors.Is(c.err, gozk.ErrNoNode) && dirMissing == maxDirMissing:
			dirMissing = 0 // another client keeps deleting the queue's node, or this server has diverged
			s.switchServer()
		case errors.Is(c.err, gozk.ErrNoNode):
			dirCtx, cancel := context.WithTimeout(ctx, s.TTL()/4) // a server that has lost the ancestors never replies
			err := s.store.makeNode(dirCtx, s.zk, dir, form.dirFlags())
			cancel()
			switch {
			case err == nil:
				dirMissing++ // the server can delete an empty container at any time
				continue
			case isPermanent(err) || ctx.Err() != nil:
				budget.cancel(a)
				return createResult{}, err
			}
		case isRefused(c.err):
			budget.cancel(a)
			if dirMissing > 0 && !form.foreign {
				s.zk.removeUnusedDir(ctx, dir)
			}
			return createResult{}, opError("create node in", dir, mapError(c.err))
		}
		backoff.Wait(ctx)
		path, err := s.resolve(ctx, a)
		switch {
		case err != nil:
			s.addUnresolved(a)
			return createResult{}, err
		case path != "":
			budget.commit(a, s, path)
			return createResult{path: path, resolved: true, repeated: repeated}, nil
		}
		repeated = true
	}
}

// A createResult is the reply to a create request.
type createResult struct {
	path string
	err  error

	czxid    uint64       // 0 if unknown
	list     wire.Listing // the queue right after the create; empty if it was not listed
	resolved bool         // the reply was lost, and resolve found the node
	repeated bool         // an earlier reply was lost, and resolve found no node
	withDir  bool         // the same transaction created the queue's container

	childless []bool // for each node in nodeForm.thenStat; nil if unknown
}

// sendCreate sends one create request. It returns an error only if it did not wait for the reply; the request's own
// error is in the result.
func (s *session) sendCreate(ctx context.Context, a *attempt, value []byte) (createResult, error) {
	path := a.dir + "/" + a.nextPrefix()
	// ZooKeeper processes a connection's requests in order, so a pipelined listing includes the new node.
	if p := s.zk.conn.pipeline(); p != nil { // create and list in one round trip
		create, list := wire.Create(path, value, a.flags(), s.store.aclOf(path)), wire.Children(a.dir)
		stats := existsRequests(a.thenStat)
		if err := s.zk.await(ctx, p.Send(&s.zk.conn.calls, append([]*wire.Request{create, list}, stats...)...)); err != nil {
			return createResult{}, err
		}
		c := createResult{czxid: uint64(create.Zxid()), childless: childless(stats)}
		c.path, c.err = create.Path()
		c.list, _ = list.Listing() // on failure, locate lists the queue again
		return c, nil
	}
	return s.awaitCreate(ctx, a, func() createResult {
		path, err := s.zk.conn.lib.Create(path, value, a.flags(), s.store.aclOf(path))
		return createResult{path: path, err: wire.ParseCode(err)}
	})
}

// awaitCreate runs a go-zookeeper request that creates the attempt's node. If it stops waiting for the reply, it
// returns an error and leaves the request pending in the attempt.
func (s *session) awaitCreate(ctx context.Context, a *attempt, request func() createResult) (createResult, error) {
	results := make(chan createResult, 1)
	if !s.zk.conn.calls.Go(func() { results <- request() }) {
		return createResult{}, driver.ErrClosed
	}
	var err error
	select {
	case c := <-results:
		return c, nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-s.zk.ctx.Done():
		err = context.Cause(s.zk.ctx)
	}
	a.pending = results
	return createResult{}, err
}

// locate sets the revision of own and returns its predecessor.
func (s *session) locate(ctx context.Context, dir string, own *driver.Entry, created createResult) (*driver.Entry, error) {
	queue, i, err := s.findOwn(ctx, dir, own, created)
	if err != nil {
		return nil, err
	}
	if own.Revision != 0 {
		return s.firstPredecessor(ctx, *own, dir, queue, i)
	}
	var (
		ahead    *driver.Entry
		aheadErr error
		wg       sync.WaitGroup
	)
	wg.Go(func() { ahead, aheadErr = s.predecessorOf(ctx, own.Queue, dir, queue, i) })
	err = s.readRevision(ctx, own, created.path)
	wg.Wait()
	if err = cmp.Or(err, aheadErr); err != nil {
		return nil, err
	}
	return ahead, nil
}

// findOwn returns the queue and the index of own in it. It sets the revision of own, or 0 if that needs readRevision.
//
// The pipeline provides the revision with the reply to the create. Without it, an entry that is alone in its queue uses
// the parent's pzxid, which is at least its own czxid and less than that of any entry created after the listing. A
// create2 request would also return the czxid, but a server that has lost the queue's node never replies to one.
func (s *session) findOwn(ctx context.Context, dir string, own *driver.Entry, created createResult) (queue []contender, i int, err error) {
	queue, list := parseContenders(created.list.Names, false), created.list
	if indexOf(queue, own.ID) < 0 || ambiguous(queue) {
		if queue, list, err = s.listQueue(ctx, dir); err != nil {
			return nil, 0, err
		}
	}
	switch i = indexOf(queue, own.ID); {
	case i < 0:
		return nil, 0, driver.ErrGone
	case i == 0:
		s.zk.handoffs.saveListing(own.ID, list)
	}
	czxid := created.czxid
	if czxid == 0 && len(queue) == 1 && !created.resolved { // after a reconnect, pzxid often differs from what observers see
		czxid = uint64(list.Stat.Pzxid)
	}
	own.Revision, own.Version, own.Alone = czxid, czxid, len(queue) == 1
	return queue, i, nil
}

// readRevision sets the revision of own from its node.
func (s *session) readRevision(ctx context.Context, own *driver.Entry, path string) error {
	stat, err := s.zk.stat(ctx, path)
	switch {
	case errors.Is(err, gozk.ErrNoNode):
		return driver.ErrGone
	case err != nil:
		return err
	}
	own.Revision, own.Version, own.Created = uint64(stat.Czxid), uint64(stat.Mzxid), creationTime(stat)
	return nil
}

// listQueue returns the contenders of a queue, in order.
func (s *session) listQueue(ctx context.Context, dir string) ([]contender, wire.Listing, error) {
	list, err := s.zk.children(ctx, dir)
	if err != nil {
		return nil, list, ignoreNoNode(err) // the server can delete an empty container at any time
	}
	queue := parseContenders(list.Names, false)
	if ambiguous(queue) {
		queue, err = s.zk.sortByCzxid(ctx, dir, queue)
	}
	return queue, list, err
}

// sortByCzxid orders contenders whose sequence numbers are ambiguous. It omits those that were deleted in the meantime.
func (z *zkSession) sortByCzxid(ctx context.Context, dir string, queue []contender) ([]contender, error) {
	err := parallel.For(ctx, len(queue), maxConcurrentReads, func(ctx context.Context, i int) error {
		stat, err := z.stat(ctx, dir+"/"+queue[i].name)
		if err == nil {
			queue[i].czxid = stat.Czxid
		}
		return ignoreNoNode(err)
	})
	slices.SortFunc(queue, func(a, b contender) int { return cmp.Compare(a.czxid, b.czxid) })
	if err != nil || queue[0].czxid != 0 {
		return queue, err
	}
	// A waiter that was read earlier may have been deleted first, and must not seem to have moved up.
	list, err := z.children(ctx, dir)
	names := slices.Sorted(slices.Values(list.Names))
	return slices.DeleteFunc(queue, func(c contender) bool {
		_, found := slices.BinarySearch(names, c.name)
		return !found || c.czxid == 0
	}), ignoreNoNode(err)
}

// predecessorOf is watchPredecessor for the session's own entry at position i of a listing. If the entries ahead were
// all deleted since the listing, that entry may have been deleted before them, in which case it returns driver.ErrGone.
func (s *session) predecessorOf(ctx context.Context, q driver.Queue, dir string, queue []contender, i int) (*driver.Entry, error) {
	ahead, err := s.watchPredecessor(ctx, q, dir, queue[:i])
	if ahead != nil || err != nil || i == 0 {
		return ahead, err
	}
	return nil, s.checkExists(ctx, dir+"/"+queue[i].name)
}

// checkExists returns driver.ErrGone if an entry's node has been deleted.
func (s *session) checkExists(ctx context.Context, path string) error {
	_, err := s.zk.statUnreadable(ctx, path)
	if errors.Is(err, gozk.ErrNoNode) {
		return driver.ErrGone
	}
	return err
}

// watchPredecessor returns the last contender that still exists, with a watch on it if it is readable. Entries are only
// appended, so a deleted contender needs no new listing: the one before it is next.
func (s *session) watchPredecessor(ctx context.Context, q driver.Queue, dir string, queue []contender) (*driver.Entry, error) {
	for i := len(queue) - 1; i >= 0; i-- {
		entry, err := s.watchEntry(ctx, q, dir, queue[i].name)
		if !errors.Is(err, gozk.ErrNoNode) {
			return entry, err
		}
	}
	return nil, nil
}

func (s *session) watchEntry(ctx context.Context, q driver.Queue, dir, name string) (*driver.Entry, error) {
	path := dir + "/" + name
	w, _, err := s.zk.watches.set(ctx, watchData, path)
	if errors.Is(err, driver.ErrDenied) {
		n, err := s.zk.statUnreadable(ctx, path)
		entry := entryOf(q, name, n)
		return &entry, err
	}
	if err != nil {
		return nil, err
	}
	entry := entryOf(q, name, wire.Node{Data: w.data, Stat: w.stat})
	entry.Handle = w
	return &entry, nil
}

// Await implements driver.Session. It uses a data watch, which the server refuses to set on a missing node. An exists
// watch would leak, because a deleted entry never returns.
//
// A cached watch that is older than the entry's version has either missed its event (see connCheckInterval) or is about
// to fire, so Await discards it.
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
			return s.awaitUnreadable(ctx, dir, other.ID)
		case err != nil:
			return err
		case uint64(w.stat.Mzxid) < other.Version:
			s.zk.watches.drop(w)
		}
	}
	defer w.use()()
	for uint64(w.stat.Mzxid) == other.Version {
		select {
		case <-w.fired():
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-s.zk.recheck():
			stat, err := s.zk.stat(ctx, w.key.path)
			if errors.Is(err, gozk.ErrNoNode) || err == nil && uint64(stat.Mzxid) != other.Version {
				s.zk.watches.drop(w) // the watch missed the event
				return nil
			}
		}
	}
	return nil
}

// awaitUnreadable waits for the deletion of an entry that the client may not read. Such an entry can't be watched, so
// awaitUnreadable watches the queue instead. It also returns after a delay, because the entry's value may have changed.
func (s *session) awaitUnreadable(ctx context.Context, dir, name string) error {
	timer := time.NewTimer(retry.Jitter(deniedRetryInterval))
	defer timer.Stop()
	for {
		names, changed, err := s.zk.watches.children(ctx, dir)
		if err != nil || !slices.Contains(names, name) {
			return ignoreNoNode(err)
		}
		if !changed.wait(ctx, timer.C, nil) {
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
	queue, list, err := s.listQueue(ctx, dir)
	if err != nil {
		return nil, err
	}
	i := indexOf(queue, own.ID)
	if i == 0 {
		s.zk.handoffs.saveListing(own.ID, list)
	}
	if i >= 0 {
		if ahead, err := s.predecessorOf(ctx, own.Queue, dir, queue, i); !errors.Is(err, driver.ErrGone) {
			return ahead, err
		}
	}
	// The entry was deleted by another client, or by a session expiry, which the sync reports.
	if err := s.zk.sync(ctx); err != nil {
		return nil, err
	}
	s.zk.conn.budget.release(dir + "/" + own.ID)
	s.zk.present.Store(false)
	return nil, driver.ErrGone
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

// Leave implements driver.Session. Node names are never reused, so it cannot delete another entry.
func (s *session) Leave(ctx context.Context, own driver.Entry) error {
	dir, err := s.store.dir(own.Queue)
	if err != nil {
		return err
	}
	node := dir + "/" + own.ID
	if own.Queue.Space == driver.SpaceOnce { // each key has its own container, which is rarely used again
		err := s.zk.multiAndRemoveDir(ctx, dir, []any{&gozk.DeleteRequest{Path: node, Version: anyVersion}})
		return s.removed(node, opError("delete", node, err))
	}
	if err := s.remove(ctx, node); err != nil {
		return err
	}
	s.recordLeft(own)
	return nil
}

func (s *session) remove(ctx context.Context, path string) error {
	return s.removed(path, s.store.release(ctx, s.zk, path, anyVersion))
}

// removed handles the result of deleting an entry's node.
func (s *session) removed(path string, err error) error {
	gone := errors.Is(err, gozk.ErrNoNode)
	if err == nil || gone {
		s.zk.conn.budget.release(path)
	}
	if gone {
		return driver.ErrGone
	}
	return err
}
