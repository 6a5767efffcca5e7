package zk

import (
	"context"
	"errors"
	"fmt"
	"path"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/lifetime"
	"github.com/lockctl/lockctl/recipes/driver"
)

// session implements driver.Session: a ZooKeeper session of our own, or a part in
// the one of the user's connection. Its part in queues is in queue.go.
type session struct {
	store *store
	zk    *zkSession

	entering lifetime.Group // calls to Enter, which Close waits for

	// On the user's connection, Close removes what these attempts may have created, and the nodes in the
	// budget. The end of a session of our own removes all of its nodes.
	mu        sync.Mutex
	unsettled []*attempt
}

// ID implements driver.Session.
func (s *session) ID() string { return nameOf(s.zk.id) }

// TTL implements driver.Session.
func (s *session) TTL() time.Duration { return s.zk.ttl }

// Done implements driver.Session.
func (s *session) Done() <-chan struct{} { return s.zk.ctx.Done() }

// Prompt implements driver.Prompt: what may block goes on in goroutines of the connection.
func (s *session) Prompt() bool { return true }

// noteUnsettled leaves an attempt for Close to clear up, and its reservation in the budget. The end of the
// session would not do, because a request that waited through an expiry is done in the connection's next session.
func (s *session) noteUnsettled(a *attempt) {
	if s.store.user == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsettled = append(s.unsettled, a)
}

// Close implements driver.Session. On the user's connection it knows what there is to
// remove when each Enter has returned, as each does when its own context ends.
func (s *session) Close(ctx context.Context) error {
	if s.store.user == nil {
		return s.zk.close(ctx)
	}
	select {
	case <-s.entering.Close():
	case <-ctx.Done():
		return fmt.Errorf("wait for pending queue entries: %w", ctx.Err())
	}
	if s.zk.ctx.Err() != nil {
		s.sweepLater()
		return nil
	}
	for _, node := range s.zk.conn.budget.nodesOf(s) {
		err := untilAnswered(ctx, func() error { return s.remove(ctx, node) })
		switch {
		case err == nil, errors.Is(err, driver.ErrGone):
		case errors.Is(err, driver.ErrSessionOver), errors.Is(err, driver.ErrClosed):
			s.sweepLater()
			return nil
		default:
			return at("remove entry from", path.Dir(node), err)
		}
	}
	for _, a := range s.unsettled {
		err := untilAnswered(ctx, func() error { return resumable(s.store.sweep(ctx, a)) })
		if err != nil && !errors.Is(err, driver.ErrClosed) { // with the connection the session ends
			return err
		}
	}
	return nil
}

// sweepLater sweeps, in the background, after the unsettled attempts of a session that is over.
func (s *session) sweepLater() {
	for _, a := range s.unsettled {
		s.store.sweeps.Go(func() {
			_ = untilAnswered(s.store.ctx, func() error { // Close reports what takes too long
				return resumable(s.store.sweep(s.store.ctx, a))
			})
		})
	}
}
