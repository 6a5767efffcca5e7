package zk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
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

	// What Close has to remove on the user's connection. The end of a session of our own
	// removes all that it has.
	mu        sync.Mutex
	nodes     map[string]struct{} // paths of the nodes that were made and not removed
	unsettled []*attempt          // to make nodes of which it is not known whether they exist
}

// ID implements driver.Session.
func (s *session) ID() string { return nameOf(s.zk.id) }

// TTL implements driver.Session.
func (s *session) TTL() time.Duration { return s.zk.ttl }

// Done implements driver.Session.
func (s *session) Done() <-chan struct{} { return s.zk.ctx.Done() }

// Prompt implements driver.Prompt: what may block goes on in goroutines of the connection.
func (s *session) Prompt() bool { return true }

// noteNode notes a node for Close to remove.
func (s *session) noteNode(path string) {
	if s.store.user == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[path] = struct{}{}
}

// noteUnsettled leaves an attempt for Close to clear up. The end of the session would not do,
// because a request that waited through an expiry is done in the connection's next session.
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
		return fmt.Errorf("wait for who enters a queue: %w", ctx.Err())
	}
	s.mu.Lock()
	nodes := slices.Collect(maps.Keys(s.nodes))
	s.mu.Unlock()
	if s.zk.ctx.Err() != nil {
		s.sweepLater()
		return nil
	}
	for _, node := range nodes {
		err := untilAnswered(ctx, func() error { return s.remove(ctx, node) })
		switch {
		case err == nil, errors.Is(err, driver.ErrGone):
		case errors.Is(err, driver.ErrSessionOver), errors.Is(err, driver.ErrClosed):
			s.sweepLater()
			return nil
		default:
			return at("give up", path.Dir(node), err)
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
