package etcd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/lockctl/lockctl/internal/lifetime"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// session implements driver.Session on a lease: here its life, in queue.go its part in queues.
type session struct {
	store *store
	lease clientv3.LeaseID
	ttl   time.Duration
	done  chan struct{}
	end   func() // closes done, once
	names entryNames
	dedup dedupKeys

	ctx      context.Context // ends with Close
	stop     context.CancelFunc
	running  lifetime.Group // every goroutine of the session
	renewer  renewer
	removals removalWatches
	waiters  waiters

	hasKey atomic.Bool            // the session's key was made
	short  atomic.Pointer[string] // prefix of the queue that it entered last, if that was short, see wasShort
	crowd  atomic.Pointer[crowd]  // see wasCrowded

	verifications atomic.Int64 // requested and not completed, see verifySoon

	mu      sync.Mutex
	rewatch context.CancelFunc // has watchEnd watch anew
}

func newSession(s *store, lease clientv3.LeaseID, ttl time.Duration) *session {
	sess := &session{store: s, lease: lease, ttl: ttl, done: make(chan struct{})}
	sess.end = sync.OnceFunc(func() { close(sess.done) })
	sess.names = entryNames{lease: lease, present: map[string]presentEntries{}, ids: map[string]struct{}{}}
	sess.dedup = dedupKeys{prefix: s.dedupPrefix(sess.ID()), idle: map[string]int64{}}
	sess.waiters.byKey = map[string]*waiter{}
	sess.ctx, sess.stop = context.WithCancel(context.Background())
	sess.renewer = renewer{ctx: sess.ctx, turn: make(chan struct{}, 1)}
	return sess
}

func (s *session) ID() string            { return sessionID(s.lease) }
func (s *session) TTL() time.Duration    { return s.ttl }
func (s *session) Done() <-chan struct{} { return s.done }

// Prompt implements driver.Prompt.
func (s *session) Prompt() bool { return true }

// Close revokes the lease, which deletes all its keys in one commit. If it has none, nobody needs to wait for that, as
// long as the service has the request. That is known where all goes over one connection.
func (s *session) Close(ctx context.Context) error {
	ended := s.running.Close()
	s.stop()
	<-ended
	if s.store.address != nil && s.names.none() && s.askForEnd(ctx) == nil {
		return nil
	}
	err := s.store.untilAnswered(ctx, func(ctx context.Context) error {
		_, err := s.store.client.Revoke(ctx, s.lease)
		return err
	})
	if errors.Is(err, driver.ErrSessionOver) {
		return nil
	}
	return err
}

// askForEnd sends the request to revoke the lease, and does not wait for the commit. The answer to what it reads behind
// that on the same connection tells that the service has the request.
func (s *session) askForEnd(ctx context.Context) error {
	end, cancel := context.WithCancel(clientv3.WithRequireLeader(context.WithoutCancel(ctx))) // or closing the client ends it
	defer context.AfterFunc(ctx, cancel)()
	request, err := s.store.client.ActiveConnection().NewStream(end, &grpc.StreamDesc{}, pb.Lease_LeaseRevoke_FullMethodName)
	if err != nil {
		return err
	}
	if err := request.SendMsg(&pb.LeaseRevokeRequest{ID: int64(s.lease)}); err != nil {
		return err
	}
	_, err = s.store.read(ctx, 0, s.key(), clientv3.WithKeysOnly())
	return err
}

// key is bound to the lease, so its end tells of the lease's. The first entry brings it: a
// session without entries has nothing to lose.
func (s *session) key() string { return s.store.sessionKey(s.ID()) }

// putKey is the part of a transaction that makes the session's key.
func (s *session) putKey() clientv3.Op {
	return clientv3.OpPut(s.key(), "", clientv3.WithLease(s.lease))
}

// keyExists notes that the session's key existed at a revision.
func (s *session) keyExists(revision int64) {
	if s.hasKey.CompareAndSwap(false, true) {
		s.running.Go(func() { s.watchEnd(revision) })
		s.running.Go(s.verifyAfterReconnects)
	}
}

// watchEnd notices the end of the session by the end of its key, which existed at the revision.
// Safety doesn't need that; it only makes a revoked lease known at once. What is written to the key is for
// the session's waiters, see successor.go.
func (s *session) watchEnd(revision int64) {
	var backoff retry.Backoff
	for s.ctx.Err() == nil {
		start := time.Now()
		var err error
		revision, err = s.watchKey(revision)
		if errors.Is(err, driver.ErrSessionOver) {
			s.end()
		}
		if permanent(err) {
			return
		}
		if time.Since(start) > retry.Last {
			backoff.Reset()
		}
		backoff.Pause(s.ctx)
	}
}

// watchKey returns ErrSessionOver when the session's key is gone, or nil when the
// watch has ended otherwise, with a revision at which the key still existed.
func (s *session) watchKey(revision int64) (int64, error) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	s.mu.Lock()
	s.rewatch = cancel
	s.mu.Unlock()
	stream := s.store.stream.Load()
	for resp := range s.store.client.Watch(onStream(ctx, stream), s.key(), clientv3.WithRev(revision+1)) {
		for _, ev := range resp.Events {
			if ev.Type == mvccpb.Event_DELETE {
				return 0, driver.ErrSessionOver
			}
			s.store.see(ev.Kv.ModRevision)
			s.waiters.hear(ev.Kv.Value)
		}
		if err := resp.Err(); err != nil && mayBeStale(err) {
			s.moveStream(stream)
		}
	}
	ctx, stop := s.store.attempt(s.ctx)
	defer stop()
	now, err := s.store.client.Get(ctx, s.key(), clientv3.WithKeysOnly())
	switch {
	case err != nil:
		return revision, s.store.failed(err)
	case len(now.Kvs) == 0:
		return 0, driver.ErrSessionOver
	}
	return now.Header.Revision, nil
}

// onStream makes watches with this context go to the stream of the given number:
// the client library shares streams by the metadata of contexts.
func onStream(ctx context.Context, number int64) context.Context {
	return metadata.AppendToOutgoingContext(clientv3.WithRequireLeader(ctx), "lockctl-stream", fmt.Sprint(number))
}

// moveStream opens a new stream for all watches made from now on, unless that was
// done since the given one was in use: a stream keeps the token that it was opened with,
// which the service may not know any more. That of watchEnd moves too, so that the stream
// stays open.
func (s *session) moveStream(old int64) {
	if !s.store.stream.CompareAndSwap(old, old+1) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rewatch != nil {
		s.rewatch()
	}
}
