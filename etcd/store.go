package etcd

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/recipes/driver"
)

// requestTimeout bounds each attempt of a request. If a member fails, the attempt usually ends sooner (see health.go). If the
// cluster is slow, it can take longer (see overload.go).
const requestTimeout = 3 * time.Second

// store implements driver.Store.
type store struct {
	client *clientv3.Client // requests go through api
	conn   *connection      // nil for a user-supplied client
	health *healthChecker
	router *router
	root   string
	ttl    time.Duration
	maxTTL time.Duration // 0 if the TTL is fixed

	ctx      context.Context // canceled by Close
	stop     context.CancelFunc
	running  lifetime.Group // goroutines that Close cancels at once
	cleanups lifetime.Group // see cleanUp

	renewers  chan *renewer     // idle; see keepAlive
	tls       *tlsconfig.Loader // nil without TLS, and for a user-supplied client
	clock     memberClock
	wallClock func() time.Time

	requestTimeout   time.Duration
	contentionWindow time.Duration
	notifyDelay      time.Duration
	replay           replayLimits
	sweepOdds        int
	pageTurn         chan struct{} // held while a page of a large listing is read
	txnLimit         txnLimit
	reads            inflight.Window       // see read
	seen             atomic.Int64          // the latest revision that etcd has reported; see read
	seenAt           atomic.Int64          // when etcd last reported a revision, as a time.Duration since health.createdAt
	stream           atomic.Int64          // number of the current watch stream; see rotateStream
	cannotLogIn      atomic.Bool           // the client cannot replace an expired auth token
	fewTxnOps        atomic.Bool           // --max-txn-ops is too low for formUnknown
	proxied          atomic.Bool           // see detectProxy
	lastError        atomic.Pointer[error] // see recordError
	tlsAlert         atomic.Pointer[error] // see tlsCredentials

	lastHandoff atomic.Pointer[clientv3.GetResponse] // see takeHandoff
}

func newStore(o Options) *store {
	s := &store{
		root: o.Root, ttl: o.TTL, maxTTL: o.MaxTTL, pageTurn: make(chan struct{}, 1),
		requestTimeout: requestTimeout, contentionWindow: contentionWindow, notifyDelay: notifyDelay, replay: defaultReplayLimits,
		sweepOdds: sweepOdds,
		renewers:  make(chan *renewer, maxIdleRenewers), tls: o.tls, wallClock: time.Now,
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.clock.start = s.askMembers
	s.health, s.router = newHealthChecker(s), newRouter(s)
	return s
}

func (s *store) Engine() string { return "etcd" }

func (s *store) Close() error {
	cleanedUp := s.cleanups.Close()
	select {
	case <-cleanedUp:
	case <-time.After(s.requestTimeout / 3):
	}
	s.stop()
	<-cleanedUp
	<-s.running.Close()
	s.health.close()
	if s.conn == nil {
		s.router.close()
		return nil
	}
	return s.client.Close()
}

// cleanUp runs f in the background, with the context for one attempt. Close waits for it for up to a second.
func (s *store) cleanUp(f func(context.Context)) {
	s.cleanups.Go(func() {
		ctx, cancel := s.attemptContext(s.ctx)
		defer cancel()
		if s.checkOpen() == nil {
			f(ctx)
		}
	})
}

// withRetry retries request until it succeeds or fails permanently, or ctx is done. Each attempt requires the
// member to have a leader. A user-supplied client with several members can hit the same unresponsive one twice, so its first
// attempts are short enough for several to fit in ConnectTimeout.
func (s *store) withRetry(ctx context.Context, request func(context.Context) error) error {
	limit := s.attemptTimeout()
	if limit == s.requestTimeout && s.usesAllMembers() {
		limit /= 4
	}
	return s.retryFrom(ctx, limit, request)
}

// retryFrom is withRetry with the given timeout for the first attempt. The timeout doubles twice, and further if
// the cluster is slow.
func (s *store) retryFrom(ctx context.Context, limit time.Duration, request func(context.Context) error) error {
	if err := s.checkOpen(); err != nil {
		return err
	}
	var last error
	maxLimit := 4 * limit
	var backoff retry.Backoff
	for {
		attempt, cancel := s.limit(clientv3.WithRequireLeader(ctx), limit)
		limit = min(2*limit, max(maxLimit, s.attemptTimeout()))
		err := s.mapError(request(attempt))
		cancel()
		switch {
		case err == nil || isPermanent(err):
			return err
		case ctx.Err() == nil:
			last = err
		case last != nil:
			return last // more informative than the context's error
		default:
			return err
		}
		s.backOff(ctx, &backoff)
	}
}

// probe checks that the cluster serves a linearizable read.
func (s *store) probe(ctx context.Context) error {
	return s.withRetry(ctx, func(ctx context.Context) error {
		resp, err := s.api().Get(ctx, s.root+"/", clientv3.WithCountOnly())
		if err == nil {
			s.health.observeQuorum(resp.Header)
			s.observeRevision(resp.Header.Revision)
		}
		return err
	})
}

// Connect implements driver.Store.
func (s *store) Connect(ctx context.Context) (driver.Session, error) { return s.ConnectFor(ctx, s.ttl) }

// TTLRange implements driver.AdaptiveStore.
func (s *store) TTLRange() (shortest, longest time.Duration) { return s.ttl, s.maxTTL }

// ConnectFor implements driver.AdaptiveStore.
func (s *store) ConnectFor(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	granted, err := s.grant(ctx, ttl)
	if err != nil {
		return nil, err
	}
	return newSession(s, granted.ID, time.Duration(granted.TTL)*time.Second), nil
}

// grant grants a lease. If the reply to an attempt is lost, the lease from that attempt simply expires.
func (s *store) grant(ctx context.Context, ttl time.Duration) (*clientv3.LeaseGrantResponse, error) {
	var granted *clientv3.LeaseGrantResponse
	err := s.withRetry(ctx, func(ctx context.Context) error {
		var err error
		granted, err = s.api().Grant(ctx, leaseSeconds(ttl))
		if err != nil {
			return err
		}
		return s.conn.verify(ctx)
	})
	if err != nil {
		return nil, asRefusal(err)
	}
	s.health.observeQuorum(granted.ResponseHeader)
	return granted, nil
}

// revoke ends a lease, unless it has already ended.
func (s *store) revoke(ctx context.Context, lease clientv3.LeaseID) error {
	err := s.withRetry(ctx, func(ctx context.Context) error {
		_, err := s.api().Revoke(ctx, lease)
		return err
	})
	if errors.Is(err, driver.ErrSessionOver) {
		return nil
	}
	return err
}

// attemptContext returns the context for one attempt of a request: it has a timeout and requires a leader.
func (s *store) attemptContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := s.limit(clientv3.WithRequireLeader(ctx), s.attemptTimeout())
	return noDeadline{ctx}, cancel
}

// limit returns the context for a request. It ends after timeout, or once the request is probably lost.
func (s *store) limit(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	ctx, done := s.health.track(ctx, false)
	return ctx, func() {
		done()
		cancel()
	}
}

// A noDeadline context expires at its deadline but does not report it. Otherwise, gRPC would send the deadline with
// each request and etcd would set a timer for it, which adds about 2% to the latency of a lock.
type noDeadline struct{ context.Context }

// Deadline implements context.Context.
func (noDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

// read reads key at revision or later. It first tries a serializable read, which any member can serve, even one without
// a leader. If that member is lagging, it falls back to a linearizable read.
//
// It limits the reads in flight, because all of a client's waiters wake up at once if they wait for the same session.
func (s *store) read(ctx context.Context, revision int64, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	slot, err := s.reads.Acquire(ctx, nil)
	if err != nil {
		return nil, s.mapError(err)
	}
	defer slot.Release(nil) // waiters retry through an outage
	limited, cancel := s.limit(ctx, s.attemptTimeout())
	defer cancel()
	ctx = noDeadline{limited}
	local := append([]clientv3.OpOption{clientv3.WithSerializable()}, opts...)
	resp, err := s.api().Get(ctx, key, local...)
	if err == nil && resp.Header.Revision < revision {
		resp, err = s.getFromVoter(ctx, key, opts...)
	}
	if err != nil {
		return nil, s.mapError(err)
	}
	s.observeRevision(resp.Header.Revision)
	return resp, nil
}

// observeRevision records a revision that etcd reported, so that later reads can detect a lagging member.
func (s *store) observeRevision(revision int64) {
	s.seenAt.Store(int64(time.Since(s.health.createdAt)))
	for {
		old := s.seen.Load()
		if revision <= old || s.seen.CompareAndSwap(old, revision) {
			return
		}
	}
}
