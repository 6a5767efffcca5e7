package zk

import (
	"context"
	"errors"
	"fmt"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A session implements driver.Session. With Dial it owns its ZooKeeper session, and with Open it shares the session of
// the user's connection. Its queue operations are in queue.go.
type session struct {
	store *store
	zk    *zkSession

	entering   lifetime.Group // calls to Enter and Claim, which Close waits for
	persistent sync.Map       // has a *string with the queue's path for each call of EnterDetachable that has not succeeded
	lastClaim  atomic.Uint64  // the zxid of a recent Claim; the session's reads reflect all writes up to it
	// wakeups limits the reads of Advance. All waiters wake up at once after a reconnect, or if they wait for the same session.
	wakeups inflight.Window

	reportRemoval func(driver.Entry) // see OnRemoval

	// On a user's connection, Close removes the nodes in the budget and any that these attempts created. With Dial,
	// ending the ZooKeeper session removes all of them.
	mu         sync.Mutex
	unresolved []*attempt
}

// ID implements driver.Session.
func (s *session) ID() string { return formatSessionID(s.zk.id) }

// TTL implements driver.Session.
func (s *session) TTL() time.Duration { return s.zk.ttl }

// Done implements driver.Session.
func (s *session) Done() <-chan struct{} { return s.zk.ctx.Done() }

// Prompt implements driver.Prompt. Anything that can block runs in the connection's goroutines.
func (s *session) Prompt() bool { return true }

// addUnresolved leaves an attempt, and its budget reservation, for Close to clean up. Session expiry is not enough,
// because go-zookeeper sends a request that was queued during the expiry in the connection's next session.
func (s *session) addUnresolved(a *attempt) {
	if s.store.userConn == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unresolved = append(s.unresolved, a)
}

// Close implements driver.Session. On a user's connection, it first waits for all calls to Enter, because only then is
// the set of nodes to remove known. Each call returns when its own context is canceled.
func (s *session) Close(ctx context.Context) error {
	if s.store.userConn == nil {
		removing, cancel := context.WithTimeout(ctx, s.store.opts.Client.CloseTimeout/2)
		defer cancel()
		_ = s.removeWaiting(removing) // once the session has ended, any client reaps them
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
		err := retryUntilReply(ctx, func() error { return s.removed(node, s.zk.delete(ctx, node)) }) // not a release
		switch {
		case err == nil, errors.Is(err, driver.ErrGone):
		case errors.Is(err, driver.ErrSessionOver), errors.Is(err, driver.ErrClosed):
			s.sweepLater()
			return nil
		default:
			return opError("remove entry from", path.Dir(node), err)
		}
	}
	for _, a := range s.unresolved {
		err := retryUntilReply(ctx, func() error { return asInterrupted(s.store.sweep(ctx, a)) })
		if err != nil && !errors.Is(err, driver.ErrClosed) { // closing the connection ends the session
			return err
		}
	}
	return nil
}

// sweepLater cleans up the unresolved attempts of an ended session in the background.
func (s *session) sweepLater() {
	for _, a := range s.unresolved {
		s.store.sweeps.Go(func() {
			_ = retryUntilReply(s.store.ctx, func() error { // store.Close reports a timeout
				return asInterrupted(s.store.sweep(s.store.ctx, a))
			})
		})
	}
}
