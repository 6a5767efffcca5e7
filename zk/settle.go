package zk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// What becomes of a node whose creation was not answered, or that the server does not show.

// An attempt is a series of requests to create one node, which is found by its prefix if a reply
// is lost. Each request has its own prefix: sequence numbers restart with a queue's container, so a retry
// could otherwise get the name of a node that was removed, and a late delete could hit the new node.
type attempt struct {
	dir      string
	prefixes []string
	pending  chan creation // of the last request, if its answer was not awaited
}

// settle finds out whether a request whose answer was lost, or can't be relied on, has made
// the node; it returns "" if not. If several have, it removes all but the first.
//
// The answer is decisive. The request was sent on a connection that is broken
// now, and the session has moved to another one: the old server has closed its
// end if it is the same, and if it is another the leader refuses what still comes
// from there, because the session has a new owner. So a request that was not
// applied before the sync never is.
func (s *session) settle(ctx context.Context, a *attempt) (path string, err error) {
	err = untilAnswered(ctx, func() error {
		path = ""
		if err := s.zk.sync(ctx); err != nil {
			return err
		}
		made, err := s.zk.madeBy(ctx, a)
		if err != nil || len(made) == 0 {
			return err
		}
		stat, err := s.zk.stat(ctx, made[0])
		switch {
		case err != nil:
			return ignoreNoNode(err)
		case stat.EphemeralOwner != s.zk.id: // a session that is dying, or a newer one
			return fmt.Errorf("%w: the node belongs to session %s", driver.ErrSessionOver, nameOf(stat.EphemeralOwner))
		}
		for _, more := range made[1:] {
			if err := s.remove(ctx, more); err != nil && !errors.Is(err, driver.ErrGone) {
				return err
			}
		}
		path = made[0]
		return nil
	})
	return path, err
}

// madeBy lists the paths of the nodes that an attempt has made.
func (z *zkSession) madeBy(ctx context.Context, a *attempt) ([]string, error) {
	list, err := z.children(ctx, a.dir)
	var paths []string
	for _, name := range list.names {
		if slices.ContainsFunc(a.prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			paths = append(paths, a.dir+"/"+name)
		}
	}
	return paths, ignoreNoNode(err)
}

// errBehind says that a server does not have what the others have.
var errBehind = errors.New("the server does not list a node that it created: its data has diverged from the rest of the ensemble")

// unlisted sees to a node that the server did not list after it had made it. If nobody has
// removed it, the server's own copy of the data is not what the leader has, which happens
// after a member has lost transactions, and stays so. Then the session goes on with
// another server. Nothing is left behind in any case.
func (s *session) unlisted(ctx context.Context, path string, backoff *retry.Backoff) error {
	err := untilAnswered(ctx, func() error { return s.remove(ctx, path) })
	switch {
	case errors.Is(err, driver.ErrGone):
		return nil
	case err != nil:
		return err
	case !s.switchServer():
		return errBehind
	}
	backoff.Pause(ctx)
	return ctx.Err()
}

// switchServer has the session go on with another server. It reports false if the connection is
// the user's.
func (s *session) switchServer() bool {
	if s.zk.conn.dialer == nil {
		return false
	}
	s.zk.conn.dialer.drop(time.Now())
	return true
}

// sweep removes the node that an attempt on the user's connection has made, if it
// has made one, whatever session the connection has by now. It waits for the
// attempt's last request to be answered: from then on nothing new comes of it.
func (s *store) sweep(ctx context.Context, a *attempt) error {
	if a.pending != nil {
		select {
		case c := <-a.pending:
			a.pending <- c // for the next one to ask
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	z, err := s.zkSession(ctx, false)
	if err != nil {
		return err
	}
	if err := z.sync(ctx); err != nil {
		return err
	}
	made, err := z.madeBy(ctx, a)
	if err != nil {
		return err
	}
	for _, path := range made {
		if err := z.delete(ctx, path); err != nil && !errors.Is(err, gozk.ErrNoNode) {
			return err
		}
	}
	z.conn.budget.cancel(a)
	return nil
}
