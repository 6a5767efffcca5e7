package etcd

import (
	"context"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// requestTimeout bounds one attempt at a request, so that a member that does
// not answer is left for another.
const requestTimeout = 3 * time.Second

// store implements driver.Store.
type store struct {
	client  *clientv3.Client
	stop    context.CancelFunc // ends what Dial has made; nil with a user's client
	address *address           // nil if there are several, or with a user's client
	root    string
	ttl     time.Duration

	requestTimeout time.Duration
	turnTime       time.Duration
	tellTime       time.Duration
	longestReplay  uint64
	seen           atomic.Int64          // the latest revision that the service told of, see read
	stream         atomic.Int64          // number of the stream for watches, see moveStream
	lastError      atomic.Pointer[error] // see noteError
	alert          atomic.Pointer[error] // see tlsCredentials
}

func newStore(o Options) *store {
	return &store{root: o.Root, ttl: o.TTL, requestTimeout: requestTimeout, turnTime: turnTime, tellTime: tellTime, longestReplay: longestReplay}
}

func (s *store) Engine() string { return "etcd" }

func (s *store) Close() error {
	if s.stop == nil {
		return nil
	}
	defer s.stop()
	return s.client.Close()
}

// untilAnswered makes a request again until it is answered or refused, or the context
// ends. Each attempt goes to the next member, and to one that has a leader. The first
// ones are short, so that a few fit into a ConnectTimeout: a client that has just
// connected can meet a member that is silent twice.
func (s *store) untilAnswered(ctx context.Context, request func(context.Context) error) error {
	if err := s.closed(); err != nil {
		return err
	}
	var last error
	limit := s.requestTimeout / 4
	var backoff retry.Backoff
	for {
		attempt, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), limit)
		limit = min(2*limit, s.requestTimeout)
		err := s.failed(request(attempt))
		cancel()
		switch {
		case err == nil || permanent(err):
			return err
		case ctx.Err() == nil:
			last = err
		case last != nil:
			return last // says more than that time was up
		default:
			return err
		}
		backoff.Pause(ctx)
	}
}

// probe asks for something, through the leader.
func (s *store) probe(ctx context.Context) error {
	return s.untilAnswered(ctx, func(ctx context.Context) error {
		_, err := s.client.Get(ctx, s.root+"/", clientv3.WithCountOnly())
		return err
	})
}

// Connect makes a lease. If the reply to an attempt is lost, that one's lease
// ends by itself.
func (s *store) Connect(ctx context.Context) (driver.Session, error) {
	seconds := int64((s.ttl + time.Second - 1) / time.Second)
	var granted *clientv3.LeaseGrantResponse
	err := s.untilAnswered(ctx, func(ctx context.Context) error {
		var err error
		granted, err = s.client.Grant(ctx, seconds)
		return err
	})
	if err != nil {
		return nil, err
	}
	return newSession(s, granted.ID, time.Duration(granted.TTL)*time.Second), nil
}

func (s *store) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if scope.First && !scope.Prefix {
		resp, err := s.listInTime(ctx, scope, clientv3.WithLimit(1))
		if err != nil {
			return nil, err
		}
		if entries := s.entries(resp, scope); len(entries) > 0 || !resp.More {
			return entries, nil
		}
	}
	resp, err := s.listInTime(ctx, scope)
	if err != nil {
		return nil, err
	}
	return s.entries(resp, scope), nil
}

// listInTime bounds each attempt, as untilAnswered does. What is long takes its time, so each
// may take twice as long as the one before, if the service answers what is short.
func (s *store) listInTime(ctx context.Context, scope driver.Scope, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	for limit := s.requestTimeout; ; limit = min(2*limit, longestList) {
		attempt, cancel := context.WithTimeout(ctx, limit)
		resp, err := s.list(attempt, scope, opts...)
		late := attempt.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || !late {
			return resp, err
		}
		asking, cancel := context.WithTimeout(ctx, 2*s.requestTimeout) // a second member can be away too
		err = s.probe(asking)
		cancel()
		if err != nil {
			return nil, err
		}
	}
}

func (s *store) list(ctx context.Context, scope driver.Scope, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	if err := s.closed(); err != nil {
		return nil, err
	}
	opts = append(opts, clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
	resp, err := s.client.Get(clientv3.WithRequireLeader(ctx), s.scopePrefix(scope), opts...)
	if err != nil {
		return nil, s.failed(err)
	}
	s.see(resp.Header.Revision)
	return resp, nil
}

// attempt bounds one request, which is to go to a member that has a leader.
func (s *store) attempt(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), s.requestTimeout)
	return noDeadline{ctx}, cancel
}

// A noDeadline context ends at its deadline, and does not tell when that is. gRPC would send that with each request, and
// the service would keep a timer for it, which costs a lock a fiftieth of its time.
type noDeadline struct{ context.Context }

// Deadline implements context.Context.
func (noDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

// read returns a state of the service that is not older than the revision. Any
// member can serve it from its own copy if that is recent enough, even one that
// has no leader; otherwise it is read through the leader.
func (s *store) read(ctx context.Context, revision int64, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	limited, cancel := context.WithTimeout(ctx, s.requestTimeout)
	defer cancel()
	ctx = noDeadline{limited}
	local := append([]clientv3.OpOption{clientv3.WithSerializable()}, opts...)
	resp, err := s.client.Get(ctx, key, local...)
	if err == nil && resp.Header.Revision < revision {
		resp, err = s.client.Get(clientv3.WithRequireLeader(ctx), key, opts...)
	}
	if err != nil {
		return nil, s.failed(err)
	}
	s.see(resp.Header.Revision)
	return resp, nil
}

// see remembers a revision of the service, so that no member that lags behind it is believed later.
func (s *store) see(revision int64) {
	for {
		old := s.seen.Load()
		if revision <= old || s.seen.CompareAndSwap(old, revision) {
			return
		}
	}
}

func (s *store) entries(resp *clientv3.GetResponse, scope driver.Scope) []driver.Entry {
	var entries []driver.Entry
	for _, kv := range resp.Kvs {
		q, ok := s.queue(string(kv.Key), scope)
		if !ok {
			continue
		}
		if e, ok := s.entry(kv, q); ok {
			entries = append(entries, e)
		}
	}
	return entries
}
