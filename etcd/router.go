package etcd

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// A caller-supplied client sends each request to the next member, even to a sick one. The driver can neither close
// that connection nor replace the load balancer. But gRPC asks a call's credentials for headers after it has picked a
// member and before it sends anything, so credentials that fail can reject the pick. Repeating such a call is safe.

const (
	// maxRejections bounds the rejected picks of one call, because an avoided member may be the only one left.
	maxRejections = 8
	// avoidFor is how long a member is avoided after it was last found behind. A slow disk passes some checks.
	avoidFor = 5 * time.Second
)

// A router keeps the requests of a caller-supplied client away from members that are behind. It identifies members by address.
type router struct {
	store  *store
	active atomic.Bool             // avoided is not empty
	client func() *clientv3.Client // has the KV, Lease and Watcher that send through the router

	mu      sync.Mutex
	avoided map[string]time.Time // when each member was last found behind
	streams map[*routedStream]struct{}
}

// A routeOption can reverse the router's choice for one call.
type routeOption struct {
	grpc.EmptyCallOption
	toAvoided bool
}

type routedStream struct {
	member string
	abort  func()
}

func newRouter(s *store) *router {
	r := &router{store: s, avoided: map[string]time.Time{}, streams: map[*routedStream]struct{}{}}
	r.client = sync.OnceValue(func() *clientv3.Client {
		return &clientv3.Client{
			KV:      clientv3.NewKVFromKVClient(pb.NewKVClient(r), s.client),
			Lease:   clientv3.NewLeaseFromLeaseClient(pb.NewLeaseClient(r), s.client, requestTimeout),
			Watcher: clientv3.NewWatchFromWatchClient(pb.NewWatchClient(r), s.client),
		}
	})
	return r
}

// close ends the router's watch streams, which closing the caller's client would not do.
func (r *router) close() {
	_ = r.client().Watcher.Close() // only repeats why a stream had failed
}

// An etcdAPI is the part of the etcd client that the router can replace.
type etcdAPI interface {
	clientv3.KV
	clientv3.Lease
	clientv3.Watcher
}

// api returns the client for the next request. Every transaction must go through it; see authorize.go.
func (s *store) api() etcdAPI {
	if s.router.active.Load() {
		return authorizedAPI{s.router.client(), s.root}
	}
	return authorizedAPI{s.client, s.root}
}

// usesAllMembers reports whether the client spreads its requests over several members.
func (s *store) usesAllMembers() bool { return s.conn == nil && len(s.client.Endpoints()) > 1 }

// Invoke implements grpc.ClientConnInterface.
func (r *router) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	return r.route(opts, func(opts []grpc.CallOption) error {
		return r.store.client.ActiveConnection().Invoke(ctx, method, req, reply, opts...)
	})
}

// NewStream implements grpc.ClientConnInterface.
func (r *router) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (stream grpc.ClientStream, err error) {
	err = r.route(opts, func(opts []grpc.CallOption) error {
		stream, err = r.store.client.ActiveConnection().NewStream(ctx, desc, method, opts...)
		return err
	})
	return stream, err
}

// route repeats call until gRPC picks a member that is not avoided.
func (r *router) route(opts []grpc.CallOption, call func([]grpc.CallOption) error) error {
	for i := 0; i < maxRejections && r.active.Load(); i++ {
		filter := &memberFilter{router: r, toAvoided: slices.Contains(opts, grpc.CallOption(routeOption{toAvoided: true}))}
		err := call(append(slices.Clip(opts), grpc.PerRPCCredentials(filter)))
		if err == nil || !filter.rejected.Load() || filter.accepted.Load() {
			return err
		}
	}
	return call(opts)
}

// A memberFilter fails a call before it is sent to the wrong member. Interceptors may retry, so it can see several picks.
type memberFilter struct {
	router             *router
	toAvoided          bool
	accepted, rejected atomic.Bool
}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (f *memberFilter) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	if f.router.avoids(memberOf(ctx)) != f.toAvoided {
		f.rejected.Store(true)
		return nil, status.Error(codes.Unavailable, "lockctl skipped a member that lags or does not respond")
	}
	f.accepted.Store(true)
	return map[string]string{}, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (*memberFilter) RequireTransportSecurity() bool { return false }

// memberOf returns the address of the member that gRPC has picked for a call, or "".
func memberOf(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		return p.Addr.String()
	}
	return ""
}

func (r *router) avoids(member string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, ok := r.avoided[member]
	return ok
}

// onLeave calls abort, which must not block, if the client leaves the stream's member while the stream is open.
func (r *router) onLeave(stream grpc.ClientStream, abort func()) {
	routed := &routedStream{member: memberOf(stream.Context()), abort: abort}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.streams[routed] = struct{}{}
	context.AfterFunc(stream.Context(), func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.streams, routed)
	})
}

// abortStreams aborts the streams of the members that match.
func (r *router) abortStreams(match func(member string) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for stream := range r.streams {
		if match(stream.member) {
			stream.abort()
		}
	}
}

// update records a round of checks. It reports whether a member has fallen behind, and whether the router has stopped avoiding any.
func (r *router) update(behind []string) (found, cleared bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, member := range behind {
		found = found || r.avoided[member].IsZero()
		r.avoided[member] = time.Now()
	}
	all := len(r.avoided) >= len(r.store.client.Endpoints())
	maps.DeleteFunc(r.avoided, func(member string, at time.Time) bool {
		return time.Since(at) > avoidFor || all && !slices.Contains(behind, member)
	})
	wasActive := r.active.Swap(len(r.avoided) > 0)
	return found, wasActive && len(r.avoided) == 0
}
