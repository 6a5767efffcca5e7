package zk

import (
	"cmp"
	"context"
	"path"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

var _ detach.Finder = (*store)(nil)

// maxEntryName exceeds the length of any entry's name. A server drops the connection if a request is too large.
const maxEntryName = 1024

// isEntryName reports whether id can be the name of an entry's node. An ID comes from a key, which a caller may have mistyped.
func isEntryName(id string) bool {
	_, ok := parseSequence(id, false)
	return ok && len(id) <= maxEntryName && !strings.Contains(id, "/") && pathProblem("/"+id) == ""
}

// FindEntry implements detach.Finder.
func (s *store) FindEntry(ctx context.Context, q driver.Queue, id string, _ time.Duration) (e driver.Entry, err error) {
	if !isEntryName(id) {
		return e, driver.ErrGone
	}
	err = s.withNode(ctx, driver.Entry{Queue: q, ID: id}, func(ctx context.Context, z *zkSession, node string) error {
		n, _, err := z.readFresh(ctx, synced, node, "")
		if err == nil {
			e = entryOf(q, id, n)
			e.Handle = n
		}
		return err
	})
	return e, err
}

// RemoveIdle implements detach.Finder. It reads the entry before the inbox. A client that enters the inbox later and then
// extends the entry thus changes the version on which the deletion depends.
func (s *store) RemoveIdle(ctx context.Context, e driver.Entry) error {
	session := detachableSession(e.ID)
	switch {
	case !isEntryName(e.ID):
		return driver.ErrGone
	case session == "":
		return driver.ErrConflict
	}
	return s.withNode(ctx, e, func(ctx context.Context, z *zkSession, node string) error {
		n, inbox, err := z.readFresh(ctx, synced, node, path.Dir(s.presencePath(session)))
		switch {
		case err != nil:
			return err
		case e.Revision != 0 && e.Revision != uint64(n.Stat.Czxid):
			return driver.ErrGone
		case e.Version != 0 && e.Version != uint64(n.Stat.Mzxid), len(parseContenders(inbox, false)) > 0:
			return driver.ErrConflict
		}
		if x := readExpiry(n.Data); x.extended() && x.Expires.Before(time.Now()) { // its end may be an expiry and not a release
			return driver.ErrConflict
		}
		return s.removeVersion(ctx, z, node, n.Stat.Version)
	})
}

// readFresh catches up, reads node and lists dir, in that order, and skips a path that is empty. A missing dir has no children.
// With a pipeline, it takes one round trip, because a server answers a connection's requests in order.
func (z *zkSession) readFresh(ctx context.Context, f freshness, node, dir string) (n wire.Node, names []string, err error) {
	var (
		list            wire.Listing
		getErr, listErr error
	)
	p := z.conn.pipeline()
	if p == nil {
		if err = z.catchUp(ctx, f); err == nil && node != "" {
			n, err = z.get(ctx, node)
		}
		if err == nil && dir != "" {
			list, listErr = z.children(ctx, dir)
		}
		return n, list.Names, cmp.Or(err, ignoreNoNode(listErr))
	}
	sync, get, children := z.catchUpRequest(f), wire.Get(node), wire.Children(dir)
	requests := []*wire.Request{sync}
	if node != "" {
		requests = append(requests, get)
	}
	if dir != "" {
		requests = append(requests, children)
	}
	if err := z.await(ctx, p.Send(&z.conn.calls, requests...)); err != nil {
		return n, nil, opError("sync", z.root, err)
	}
	if node != "" {
		n, getErr = get.Node()
	}
	if dir != "" {
		list, listErr = children.Listing()
	}
	_, err = sync.Empty()
	return n, list.Names, cmp.Or(z.catchUpError(f, z.checkReply(err)), opError("read", node, mapError(getErr)),
		opError("list", dir, mapError(ignoreNoNode(listErr))))
}
