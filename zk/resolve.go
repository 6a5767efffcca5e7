package zk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An attempt is a series of requests to create one node, which is found by its prefix if a reply
// is lost. Each request has its own prefix: sequence numbers restart with a queue's container, so a retry
// could otherwise get the name of a node that was removed, and a late delete could hit the new node.
type attempt struct {
	nodeForm
	dir      string
	marking  bool // see release.go
	prefixes []string
	pending  chan createResult // result of the last request, if its caller stopped waiting
}

// nextPrefix returns the prefix for the attempt's next request.
func (a *attempt) nextPrefix() string {
	prefix := a.newPrefix()
	if a.marking {
		prefix = withMarkingVariant(prefix)
	}
	a.prefixes = append(a.prefixes, prefix)
	return prefix
}

// resolve returns the path of the node that an attempt created, or "" if there is none. It is called when a reply was
// lost or is unreliable. If the attempt created several nodes, resolve removes all but the first.
//
// The result is final. The request was sent on a connection that has since broken, and the session has moved to a new
// one. If the server is the same, it has closed the old connection. Otherwise, the leader rejects requests from the old
// server, which no longer owns the session. So a request that was not applied before the sync never will be.
func (s *session) resolve(ctx context.Context, a *attempt) (path string, err error) {
	err = retryUntilReply(ctx, func() error {
		path = ""
		if err := s.zk.sync(ctx); err != nil {
			return err
		}
		created, err := s.zk.createdBy(ctx, a)
		if err != nil || len(created) == 0 {
			return err
		}
		stat, err := s.zk.stat(ctx, created[0])
		switch {
		case err != nil:
			return ignoreNoNode(err)
		case stat.EphemeralOwner != s.zk.id && a.mark == "": // this session is expiring, or was replaced
			return fmt.Errorf("%w: the node belongs to session %s", driver.ErrSessionOver, formatSessionID(stat.EphemeralOwner))
		}
		for _, duplicate := range created[1:] {
			if err := s.remove(ctx, duplicate); err != nil && !errors.Is(err, driver.ErrGone) {
				return err
			}
		}
		path = created[0]
		return nil
	})
	return path, err
}

// createdBy returns the paths of the nodes that an attempt has created.
func (z *zkSession) createdBy(ctx context.Context, a *attempt) ([]string, error) {
	list, err := z.children(ctx, a.dir)
	var paths []string
	for _, name := range list.Names {
		if slices.ContainsFunc(a.prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			paths = append(paths, a.dir+"/"+name)
		}
	}
	return paths, ignoreNoNode(err)
}

var errDiverged = errors.New("the server does not list a node that it created: its data has diverged from the rest of the ensemble")

// removeUnlisted removes a node that the server created but did not list. If the node still existed, the server has
// lost transactions and its data has permanently diverged from the leader's, so the session switches servers.
func (s *session) removeUnlisted(ctx context.Context, path string, backoff *retry.Backoff) error {
	err := retryUntilReply(ctx, func() error { return s.remove(ctx, path) })
	switch {
	case errors.Is(err, driver.ErrGone):
		return nil
	case err != nil:
		return err
	case !s.switchServer():
		return errDiverged
	}
	backoff.Wait(ctx)
	return ctx.Err()
}

// switchServer moves the session to the next server. It reports false for a user's connection, which can't be moved.
func (s *session) switchServer() bool {
	if s.zk.conn.transport == nil {
		return false
	}
	s.zk.conn.transport.DropIfIdle(time.Now())
	return true
}

// switchIfUnanswered switches servers unless the timer is stopped in time. A server that has lost a node never replies to a
// transaction that creates a container below it.
func (s *session) switchIfUnanswered() *time.Timer {
	return time.AfterFunc(s.TTL()/2, func() { s.switchServer() })
}

// sweep removes any node that an attempt created on the user's connection, even if the connection has a new session. It
// first waits for the reply to the attempt's last request, after which the attempt can create no more nodes.
func (s *store) sweep(ctx context.Context, a *attempt) error {
	if a.pending != nil {
		select {
		case c := <-a.pending:
			a.pending <- c // keep the result for a retry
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
	created, err := z.createdBy(ctx, a)
	if err != nil {
		return err
	}
	for _, path := range created {
		if err := s.release(ctx, z, path, anyVersion); err != nil && !errors.Is(err, gozk.ErrNoNode) {
			return err
		}
	}
	z.conn.budget.cancel(a)
	return nil
}
