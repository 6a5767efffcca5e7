package etcd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/watchloop"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	progressInterval = 2 * time.Second // between a watch's progress requests
	watchTimeout     = 5 * time.Second // how long a watch waits for any response
	maxListTimeout   = 5 * time.Minute // maximum timeout for reading one page, in Watch and List

	minFragmentedValue = 2 << 10 // in bytes; see watchOnce
)

var errWatchTimeout = errors.New("the backend stopped responding")

func (s *store) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return watchloop.Merge(ctx, splitScope(scope), s.watchRange, sink)
}

// watchRange is Watch for one range of keys.
func (s *store) watchRange(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	listTimeout := watchTimeout // see reportSnapshot
	return s.keepWatching(ctx, sink, func(ctx context.Context, watchdog *time.Timer) error {
		return s.watchOnce(ctx, scope, &listTimeout, watchdog, sink)
	})
}

// keepWatching restarts watch whenever it returns, until retrying cannot help. The context passed to watch is canceled
// unless watch resets or stops the watchdog within watchTimeout.
func (s *store) keepWatching(ctx context.Context, sink func(driver.Event), watch func(context.Context, *time.Timer) error) error {
	permanent := func(err error) bool { return isAny(err, driver.ErrDenied, driver.ErrClosed) && !isStaleToken(err) }
	return watchloop.Run(ctx, retry.Backoff{}, permanent, sink, func() error {
		attempt, cancel := context.WithCancelCause(clientv3.WithRequireLeader(ctx))
		defer cancel(nil)
		watchdog := time.AfterFunc(watchTimeout, func() { cancel(errWatchTimeout) })
		defer watchdog.Stop()
		err := watch(attempt, watchdog)
		switch {
		case errors.Is(err, errWatchMoved): // a better member is ready
			return nil
		case errors.Is(context.Cause(attempt), errWatchTimeout):
			return errWatchTimeout
		case errors.Is(err, rpctypes.ErrCompacted): // etcd is reachable; the watch only fell behind
			return nil
		}
		return err
	})
}

// watchOnce lists the scope and then watches it until an error occurs.
func (s *store) watchOnce(ctx context.Context, scope driver.Scope, listTimeout *time.Duration, watchdog *time.Timer, sink func(driver.Event)) error {
	pages := s.newPager(scope, 0)
	if err := reportSnapshot(ctx, pages, driver.Position{}, listTimeout, watchdog, sink); err != nil {
		return err
	}

	// Start at the listed revision, not the next one. etcd sends no progress notifications to a watch on a future
	// revision until something is written.
	listed := pages.revision
	watch := s.watchRequest(scope, listed)
	// A watch that has fallen behind receives 1,000 revisions at once, unless etcd splits them. That takes it time in proportion to
	// the square of the events in each fragment, so it is only worthwhile for large values.
	watch.Fragment = pages.readBytes > pages.readKeys*minFragmentedValue
	return s.receive(ctx, watch, scope.Lazy, watchdog, func(resp *pb.WatchResponse) {
		for _, ev := range resp.Events {
			if ev.Kv.ModRevision <= listed {
				continue
			}
			if event, ok := s.event(ev, scope); ok {
				sink(event)
			}
		}
	})
}

// watchRequest returns the request that watches scope from the given revision.
func (s *store) watchRequest(scope driver.Scope, from int64) *pb.WatchCreateRequest {
	return &pb.WatchCreateRequest{Key: []byte(s.scopePrefix(scope)), RangeEnd: []byte(s.scopeEnd(scope)), StartRevision: from}
}

// receive creates a watch, and passes each response to handle until an error occurs. A response without a header is a sign of
// life from a proxy that reports no progress. lazy is driver.Scope.Lazy.
func (s *store) receive(ctx context.Context, watch *pb.WatchCreateRequest, lazy bool, watchdog *time.Timer, handle func(*pb.WatchResponse)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var requests sync.WaitGroup
	defer requests.Wait()
	defer cancel(nil)
	resetWatchdog := func() { watchdog.Reset(watchTimeout) }
	if lazy {
		resetWatchdog = func() {}
	}
	resetWatchdog()
	stream, err := s.openWatch(ctx, watch)
	if err != nil {
		return s.mapError(err)
	}
	s.router.onLeave(stream, func() { cancel(errWatchMoved) })
	responses, isMember := make(chan struct{}, 1), make(chan struct{})
	foundMember := sync.OnceFunc(func() { close(isMember) })
	requests.Go(func() { cancel(s.health.keepConfirming(ctx)) })
	for created := false; ; created = true {
		resp, err := recvWatch(ctx, stream)
		probed := created && resp.GetCreated() // the response to watchProbe
		if probed && resp.Header.GetRevision() != 0 {
			foundMember()
			continue
		}
		watchdog.Stop()
		select {
		case responses <- struct{}{}:
		default:
		}
		if probed {
			resp, err = &pb.WatchResponse{}, probeError(resp)
		}
		if err != nil {
			return s.mapError(err)
		}
		if !created && !lazy {
			requests.Go(func() { s.requestProgress(ctx, stream, responses, isMember) })
		}
		s.observeRevision(resp.Header.GetRevision())
		handle(resp)
		resetWatchdog()
	}
}

// reportSnapshot sends Reset with the given position, the entries that pages reads, and Synced to sink.
//
// A large reply that is still arriving looks the same as an unresponsive server, so *timeout doubles each time the
// watchdog fires. The longer timeout applies only after etcd has answered a cheap request.
func reportSnapshot(ctx context.Context, pages *pager, at driver.Position, timeout *time.Duration, watchdog *time.Timer, sink func(driver.Event)) error {
	if *timeout > watchTimeout {
		if _, err := pages.store.get(ctx, pages.from, clientv3.WithCountOnly()); err != nil {
			return err
		}
	}
	send := func(ctx context.Context, get getFunc) (*clientv3.GetResponse, error) {
		watchdog.Reset(*timeout + pages.store.extraTimeout())
		defer watchdog.Stop() // time spent in the sink or behind other listings must not count as a timeout
		return get(ctx)
	}
	started := false
	err := pages.run(ctx, send, func(entries []driver.Entry) {
		if !started {
			started = true
			sink(driver.Event{Type: driver.Reset, Position: at})
		}
		for _, e := range entries {
			sink(driver.Event{Type: driver.Put, Entry: e})
		}
	})
	switch {
	case err == nil:
		sink(driver.Event{Type: driver.Synced})
	case errors.Is(context.Cause(ctx), errWatchTimeout):
		*timeout = min(2**timeout, maxListTimeout)
	}
	return err
}

// openWatch watches a range of keys on a dedicated stream. The client library's watches are unsuitable: they
// reconnect silently, leak a stream if they are canceled during creation, and cannot request progress while
// disconnected.
func (s *store) openWatch(ctx context.Context, watch *pb.WatchCreateRequest) (pb.Watch_WatchClient, error) {
	stream, err := pb.NewWatchClient(s.router).Watch(ctx,
		grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return nil, err
	}
	return stream, stream.Send(createRequest(watch))
}

func createRequest(watch *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: watch}}
}

// recvWatch returns the next response on a stream whose context is ctx. If that response ends a watch, it also returns the reason.
func recvWatch(ctx context.Context, stream pb.Watch_WatchClient) (*pb.WatchResponse, error) {
	resp, err := stream.Recv()
	switch {
	case err == nil:
		return resp, watchError(resp)
	case isAny(context.Cause(ctx), driver.ErrLagging, errWatchMoved):
		return nil, context.Cause(ctx)
	}
	return nil, err
}

// requestProgress periodically requests a progress notification. It ignores errors, because the watchdog detects a
// broken stream. Any value from responses counts as the reply. Until isMember is closed, it sends watchProbe instead.
func (s *store) requestProgress(ctx context.Context, stream pb.Watch_WatchClient, responses, isMember <-chan struct{}) {
	ticks := time.NewTicker(progressInterval)
	defer ticks.Stop()
	request := s.watchProbe()
	_ = stream.Send(request)
	for responded := func() {}; ; {
		select {
		case <-ctx.Done():
			responded()
			return
		case <-responses:
			responded()
		case <-isMember:
			isMember = nil
			request = &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
		case <-ticks.C:
			responded()
			responded = s.health.expect(ctx)
			_ = stream.Send(request)
		}
	}
}

// watchError returns the reason why etcd ended a watch, or nil if it did not.
func watchError(resp *pb.WatchResponse) error {
	switch {
	case resp.CompactRevision != 0:
		return rpctypes.ErrCompacted
	case resp.Canceled:
		return fmt.Errorf("the server canceled the watch: %w", serverError(errors.New(resp.CancelReason)))
	}
	return nil
}

// event converts ev, and reports whether it concerns an entry in scope. An entry that was overwritten with something
// that is not an entry counts as deleted.
func (s *store) event(ev *mvccpb.Event, scope driver.Scope) (driver.Event, bool) {
	q, ok := s.queueOf(string(ev.Kv.Key), scope)
	if !ok {
		return driver.Event{}, false
	}
	if ev.Type == mvccpb.Event_PUT {
		if e, ok := s.entry(ev.Kv, q); ok {
			return driver.Event{Type: driver.Put, Entry: e}, true
		}
		if ev.Kv.CreateRevision == ev.Kv.ModRevision {
			return driver.Event{}, false
		}
	}
	id, ok := strings.CutPrefix(string(ev.Kv.Key), s.prefix(q))
	return driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: q, ID: id}}, ok && isEntryID(id, q)
}
