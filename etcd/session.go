package etcd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// session implements driver.Session with an etcd lease, or with several (see leases.go). Its queue operations are in queue.go.
type session struct {
	store  *store
	lease  clientv3.LeaseID
	ttl    time.Duration
	start  time.Time
	done   chan struct{}
	end    func() // closes done, once
	names  entryNames
	dedup  dedupKeys
	leases leasePool

	ctx      context.Context // canceled by Close
	stop     context.CancelFunc
	running  lifetime.Group // all of the session's goroutines
	renewer  renewer
	removals removalWatches
	waiters  waiters
	own      ownWatches

	short     atomic.Pointer[recentQueue] // see recordLength
	longQueue atomic.Pointer[string]      // prefix of the last queue that a survey found to be long
	crowded   atomic.Pointer[recentQueue] // see takeCrowded

	verifications atomic.Int64 // requested but not completed; see verifySoon
	grantedFirst  atomic.Bool  // Extend has called grantFirst for this session

	mu      sync.Mutex
	rewatch context.CancelFunc // makes monitorKey restart its watch
}

func newSession(s *store, lease clientv3.LeaseID, ttl time.Duration) *session {
	sess := &session{store: s, lease: lease, ttl: ttl, start: time.Now(), done: make(chan struct{})}
	sess.end = sync.OnceFunc(func() { close(sess.done) })
	sess.names = entryNames{lease: lease, present: map[string]presentEntries{}, ids: map[string]struct{}{}}
	sess.dedup = dedupKeys{prefix: s.dedupPrefix(sess.ID()), idle: map[string]int64{}}
	sess.leases = leasePool{own: sessionLease{id: lease, key: sess.key()}, growing: make(chan struct{}, 1), byEntry: map[string]*sessionLease{}}
	sess.waiters.byKey = map[string]*waiter{}
	sess.own.byScope = map[string]*ownWatch{}
	sess.ctx, sess.stop = context.WithCancel(context.Background())
	sess.renewer = renewer{ctx: sess.ctx, sem: make(chan struct{}, 1)}
	return sess
}

func (s *session) ID() string            { return sessionID(s.lease) }
func (s *session) TTL() time.Duration    { return s.ttl }
func (s *session) Done() <-chan struct{} { return s.done }

// Prompt implements driver.Prompt.
func (s *session) Prompt() bool { return true }

// Close revokes the lease, which deletes all of its keys in one commit. It waits for the reply even if the session has
// no entries, because etcd can drop a request that it has already received when the connection closes.
func (s *session) Close(ctx context.Context) error {
	ended := s.running.Close()
	s.stop()
	<-ended
	if err := s.store.revoke(ctx, s.lease); err != nil { // this comes first, because it prevents new entries
		return err
	}
	return eachLease(ctx, s.leases.all()[1:], s.store.revoke)
}

// key returns the session's key. It is attached to the lease, so its deletion signals that the lease has ended. The
// first Enter creates it, because a session without entries has nothing to lose.
func (s *session) key() string { return s.store.sessionKey(s.ID()) }

// hasKey reports whether the session's key has been created.
func (s *session) hasKey() bool { return s.leases.own.hasKey.Load() }

// markKeyCreated records that the session's key existed at revision, and starts monitoring the session.
func (s *session) markKeyCreated(revision int64) {
	if s.leases.own.hasKey.CompareAndSwap(false, true) {
		s.running.Go(func() { s.monitorKey(revision) })
		s.running.Go(s.verifyAfterReconnects)
	}
}

// monitorKey ends the session when its key, which existed at revision, is deleted. Safety does not depend on this; it
// only detects a revoked lease promptly. Values written to the key are notifications for the session's waiters (see
// successor.go).
func (s *session) monitorKey(revision int64) {
	var backoff retry.Backoff
	for s.ctx.Err() == nil {
		start := time.Now()
		var err error
		revision, err = s.watchKey(revision)
		if errors.Is(err, driver.ErrSessionOver) {
			s.end()
		}
		if isPermanent(err) {
			return
		}
		if time.Since(start) > retry.DefaultMax {
			backoff.Reset()
		}
		backoff.Wait(s.ctx)
	}
}

// watchKey runs one watch on the session's key, and returns ErrSessionOver if the key is deleted. If the watch ends for
// another reason, it returns a revision at which the key still existed.
func (s *session) watchKey(revision int64) (int64, error) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	s.mu.Lock()
	s.rewatch = cancel
	s.mu.Unlock()
	defer context.AfterFunc(s.store.health.watchesMoved(), cancel)()
	stream := s.store.stream.Load()
	for resp := range s.store.api().Watch(onStream(ctx, stream), s.key(), clientv3.WithRev(revision+1)) {
		for _, ev := range resp.Events {
			if ev.Type == mvccpb.Event_DELETE {
				return 0, driver.ErrSessionOver
			}
			s.store.observeRevision(ev.Kv.ModRevision)
			s.waiters.notify(ev.Kv.Value)
		}
		if err := resp.Err(); err != nil && mayBeStaleToken(err) {
			s.rotateStream(stream, err)
		}
	}
	var resp *clientv3.GetResponse
	err := s.store.withRetry(s.ctx, func(ctx context.Context) (err error) { // another watch from revision could make etcd scan for long
		resp, err = s.store.api().Get(ctx, s.key(), clientv3.WithKeysOnly())
		return err
	})
	switch {
	case err != nil:
		return revision, err
	case len(resp.Kvs) == 0:
		return 0, driver.ErrSessionOver
	}
	return resp.Header.Revision, nil
}

// onStream returns a context whose watches use the stream with the given number. The client library shares a stream
// among watches whose contexts have the same metadata.
func onStream(ctx context.Context, number int64) context.Context {
	return metadata.AppendToOutgoingContext(clientv3.WithRequireLeader(ctx), streamKey, fmt.Sprint(number))
}

// rotateStream switches future watches to a new stream, unless old has already been replaced. A stream keeps the auth
// token that it was opened with, which etcd may no longer accept. The watch on the session's key moves too, which keeps
// the new stream open.
func (s *session) rotateStream(old int64, rejection error) {
	if !s.store.stream.CompareAndSwap(old, old+1) {
		return
	}
	if !isStaleToken(rejection) {
		// After a rejection, servers before 3.4.22 and 3.5.6 silently drop the events of the stream's first watch. The
		// earliest also ignore further requests.
		s.store.health.restartWatches()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rewatch != nil {
		s.rewatch()
	}
}
