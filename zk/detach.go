package zk

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A detached hold is a persistent node, whose expiry other clients enforce; see expiry.go and reap.go. A TTL node
// would not do, because its TTL cannot change.
//
// The node is persistent from the moment that it joins the queue. Replacing an ephemeral node after the grant would be unsafe:
// the next waiter would take the deletion for a release. Until the node is extended, it is valid for as long as its
// session's ephemeral presence node exists.

var (
	_ driver.Detacher          = (*store)(nil)
	_ driver.EntryDetacher     = (*store)(nil)
	_ driver.DetachableEnterer = (*session)(nil)
)

// presencePath returns the path of a session's presence node. Readers of the inbox ignore it.
func (s *store) presencePath(session string) string {
	return s.spacePath(driver.SpaceInbox) + "/" + session + "/" + presentNode
}

// detachableSession returns the session that created a detachable entry, or "" for the name of any other node.
func detachableSession(name string) string {
	_, rest, _ := strings.Cut(name, driver.DetachableMark)
	_, rest, _ = strings.Cut(rest, "-")
	session, _, _ := strings.Cut(rest, "-")
	return session
}

// EnterDetachable implements driver.DetachableEnterer.
func (s *session) EnterDetachable(ctx context.Context, q driver.Queue, value []byte, mark string) (driver.Entry, *driver.Entry, error) {
	dir, err := s.store.dir(q)
	if err != nil {
		return driver.Entry{}, nil, err
	}
	if err := retryUntilReply(ctx, func() error { return s.createPresence(ctx) }); err != nil {
		return driver.Entry{}, nil, fmt.Errorf("enter queue: %w", markRefused(err))
	}
	s.persistent.Store(&dir, nil)
	own, ahead, err := s.enter(ctx, q, value, nodeForm{mark: mark + "-" + s.ID()},
		func(ctx context.Context, dir string, own *driver.Entry, created createResult) (*driver.Entry, error) {
			created.resolved = true // the hold's key must have the revision that other clients read
			return s.locate(ctx, dir, own, created)
		})
	if err == nil { // the budget has the node now
		s.persistent.Delete(&dir)
	}
	return own, ahead, err
}

// createPresence creates the session's presence node, unless that is known to exist.
func (s *session) createPresence(ctx context.Context) error {
	node := s.store.presencePath(s.ID())
	if err := s.store.loadSharedACL(ctx, s.zk, node); err != nil {
		return err
	}
	for !s.zk.present.Load() {
		err := s.zk.create(ctx, node, gozk.FlagEphemeral, s.store.aclOf(node))
		if errors.Is(err, gozk.ErrNoNode) {
			err = s.store.makeDir(ctx, s.zk, path.Dir(node))
		} else if err == nil {
			s.zk.present.Store(true)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeWaiting removes the session's detachable entries that were never extended, before Close ends the session. Reap would
// remove them too, but Curator and older versions would wait for them until then.
func (s *session) removeWaiting(ctx context.Context) error {
	dirs := map[string]bool{}
	for dir := range s.persistent.Range {
		dirs[*dir.(*string)] = true
	}
	for _, node := range s.zk.conn.budget.nodesOf(s) {
		if detachableSession(path.Base(node)) != "" {
			dirs[path.Dir(node)] = true
		}
	}
	if len(dirs) == 0 {
		return nil
	}
	if err := s.zk.await(ctx, s.entering.Close()); err != nil {
		return err
	}
	return retryUntilReply(ctx, func() error {
		err := s.zk.sync(ctx)
		for dir := range dirs {
			if err == nil {
				err = s.removeWaitingIn(ctx, dir)
			}
		}
		return err
	})
}

func (s *session) removeWaitingIn(ctx context.Context, dir string) error {
	list, err := s.zk.children(ctx, dir)
	for _, name := range list.Names {
		if detachableSession(name) != s.ID() {
			continue
		}
		n, err := s.zk.get(ctx, dir+"/"+name)
		if err == nil && !readExpiry(n.Data).extended() {
			err = s.store.release(ctx, s.zk, dir+"/"+name, n.Stat.Version)
		}
		if err != nil && !isConflict(err) {
			return err
		}
	}
	return ignoreNoNode(err)
}

// DetachesEntries implements driver.EntryDetacher.
func (s *store) DetachesEntries() bool { return true }

// Detach implements driver.Detacher. It has nothing to do, because the node is persistent.
func (s *store) Detach(string) {}

// withNode calls f with the path of an entry's node, and maps its error.
func (s *store) withNode(ctx context.Context, e driver.Entry, f func(ctx context.Context, z *zkSession, node string) error) error {
	dir, err := s.dir(e.Queue)
	if err != nil {
		return err
	}
	return s.withConnectTimeout(ctx, func(ctx context.Context) error {
		z, err := s.awaitSession(ctx, asIs)
		if err == nil {
			err = f(ctx, z, dir+"/"+e.ID)
		}
		switch {
		case errors.Is(err, gozk.ErrNoNode):
			return driver.ErrGone
		case errors.Is(err, gozk.ErrBadVersion):
			return driver.ErrConflict
		}
		return asInterrupted(err)
	})
}

// withListedNode is withNode for an f that may read without a sync. The entry may come from a connection whose server is
// further ahead.
func (s *store) withListedNode(ctx context.Context, e driver.Entry, f func(ctx context.Context, z *zkSession, node string) error) error {
	return s.withNode(ctx, e, func(ctx context.Context, z *zkSession, node string) error {
		err := f(ctx, z, node)
		if errors.Is(err, gozk.ErrNoNode) {
			if err = z.sync(ctx); err == nil {
				err = f(ctx, z, node)
			}
		}
		return err
	})
}

// Extend implements driver.Detacher. It compares the node's version, so it needs no sequence.
func (s *store) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, _ uint64) error {
	return s.withListedNode(ctx, e, func(ctx context.Context, z *zkSession, node string) error {
		n, err := z.nodeOf(ctx, e, node)
		if err == nil {
			_, err = z.set(ctx, node, extendedValue(n, value, ttl), n.Stat.Version)
		}
		if err == nil {
			z.conn.budget.release(node) // so that Close leaves it
		} else if _, own := e.Handle.(*ownNode); own {
			z.present.Store(false)
		}
		return err
	})
}

// nodeOf returns the node of an entry as of the entry's version. It reads the node only if the entry does not determine it.
func (z *zkSession) nodeOf(ctx context.Context, e driver.Entry, node string) (wire.Node, error) {
	switch handle := e.Handle.(type) {
	case wire.Node: // from FindEntry
		return handle, nil
	case *ownNode:
		if e.Version == e.Revision { // never written
			return wire.Node{Stat: &gozk.Stat{}}, nil
		}
	}
	n, err := z.get(ctx, node)
	if err == nil && uint64(n.Stat.Mzxid) != e.Version {
		err = driver.ErrConflict
	}
	return n, err
}

// Remove implements driver.Detacher.
func (s *store) Remove(ctx context.Context, e driver.Entry) error {
	return s.withNode(ctx, e, func(ctx context.Context, z *zkSession, node string) error {
		return s.removeVersion(ctx, z, node, anyVersion)
	})
}

func (s *store) removeVersion(ctx context.Context, z *zkSession, node string, version int32) error {
	err := s.release(ctx, z, node, version)
	if ignoreNoNode(err) == nil {
		z.conn.budget.release(node)
	}
	return err
}
