package etcd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The times of a watch: how often it asks for a sign of life, how long it waits for
// any, and how long it lets the reading of everything take at most, as List does too.
const (
	signInterval = 2 * time.Second
	silence      = 5 * time.Second
	longestList  = 5 * time.Minute
)

var errSilence = errors.New("the backend stopped responding")

func (s *store) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	patience := silence // for reading everything
	return s.keepWatching(ctx, sink, func(ctx context.Context, watchdog *time.Timer) error {
		return s.watchOnce(ctx, scope, &patience, watchdog, sink)
	})
}

// keepWatching has watch begin again whenever it has ended, until that can't help. Its context ends when the
// watchdog is not reset for as long as the service may be silent.
func (s *store) keepWatching(ctx context.Context, sink func(driver.Event), watch func(context.Context, *time.Timer) error) error {
	var backoff retry.Backoff
	for {
		start := time.Now()
		attempt, cancel := context.WithCancelCause(clientv3.WithRequireLeader(ctx))
		watchdog := time.AfterFunc(silence, func() { cancel(errSilence) })
		err := watch(attempt, watchdog)
		watchdog.Stop()
		if errors.Is(context.Cause(attempt), errSilence) {
			err = errSilence
		}
		cancel(nil)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case isAny(err, driver.ErrDenied, driver.ErrClosed) && !stale(err):
			return err
		case errors.Is(err, rpctypes.ErrCompacted): // the service is there, only too far ahead
		default:
			sink(driver.Event{Type: driver.Lost, Err: err})
		}
		if time.Since(start) > retry.Last {
			backoff.Reset()
		}
		backoff.Pause(ctx)
	}
}

// watchOnce reads everything and watches from there on, until something is wrong.
func (s *store) watchOnce(ctx context.Context, scope driver.Scope, patience *time.Duration, watchdog *time.Timer, sink func(driver.Event)) error {
	resp, err := s.listPatiently(ctx, scope, patience, watchdog)
	if err != nil {
		return err
	}
	watchdog.Stop() // working on it is not waiting for it
	sink(driver.Event{Type: driver.Reset})
	s.tellListed(resp, scope, sink)
	sink(driver.Event{Type: driver.Synced})

	// From the revision that was listed, not the next: for a watch of what is yet to
	// come the service gives no sign of life until something is written.
	listed := resp.Header.Revision
	return s.receive(ctx, scope, listed, watchdog, func(resp *pb.WatchResponse) {
		for _, ev := range resp.Events {
			if ev.Kv.ModRevision <= listed {
				continue
			}
			if told, ok := s.event(ev, scope); ok {
				sink(told)
			}
		}
	})
}

// listedAtOnce is how many keys are read at once of a reply with very many.
const listedAtOnce = 1000

// tellListed tells of the entries in a reply, and keeps nothing of it: both together would take much memory.
func (s *store) tellListed(resp *clientv3.GetResponse, scope driver.Scope, sink func(driver.Event)) {
	for some := range slices.Chunk(resp.Kvs, listedAtOnce) {
		for _, e := range s.entries(&clientv3.GetResponse{Kvs: some}, scope) {
			sink(driver.Event{Type: driver.Put, Entry: e})
		}
		clear(some)
	}
}

// receive hands on what a watch from the revision on receives, until something is wrong.
func (s *store) receive(ctx context.Context, scope driver.Scope, from int64, watchdog *time.Timer, take func(*pb.WatchResponse)) error {
	ctx, cancel := context.WithCancel(ctx)
	var requests sync.WaitGroup
	defer requests.Wait()
	defer cancel()
	alive := func() { watchdog.Reset(silence) }
	if scope.Lazy {
		alive = func() {}
	}
	alive()
	stream, err := s.openWatch(ctx, s.scopePrefix(scope), from)
	if err != nil {
		return s.failed(err)
	}
	if !scope.Lazy {
		requests.Go(func() { requestProgress(ctx, stream) })
	}
	for {
		resp, err := stream.Recv()
		watchdog.Stop()
		if err == nil {
			err = watchError(resp)
		}
		if err != nil {
			return s.failed(err)
		}
		s.see(resp.Header.Revision)
		take(resp)
		alive()
	}
}

// listPatiently reads everything. While the reply comes in nothing tells that it does. So
// each time that takes too long, the next time may take twice as long; but then the
// service must first answer what is answered at once.
func (s *store) listPatiently(ctx context.Context, scope driver.Scope, patience *time.Duration, watchdog *time.Timer, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	if *patience > silence {
		if _, err := s.client.Get(ctx, s.scopePrefix(scope), clientv3.WithCountOnly()); err != nil {
			return nil, s.failed(err)
		}
		watchdog.Reset(*patience)
	}
	resp, err := s.list(ctx, scope, opts...)
	if errors.Is(context.Cause(ctx), errSilence) {
		*patience = min(2**patience, longestList)
	}
	return resp, err
}

// openWatch watches all keys with the prefix on a stream of its own. The client
// library's watches would do, but it connects again silently, it leaves a stream
// behind when a watch is given up before it was made, and it can't ask for a sign
// of life while there is no connection.
func (s *store) openWatch(ctx context.Context, prefix string, revision int64) (pb.Watch_WatchClient, error) {
	stream, err := pb.NewWatchClient(s.client.ActiveConnection()).Watch(ctx,
		grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return nil, err
	}
	return stream, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{
			Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)), StartRevision: revision,
		},
	}})
}

// requestProgress requests a progress notification now and then. That a request fails
// is no matter: silence tells.
func requestProgress(ctx context.Context, stream pb.Watch_WatchClient) {
	ticks := time.NewTicker(signInterval)
	defer ticks.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks.C:
			_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{
				ProgressRequest: &pb.WatchProgressRequest{},
			}})
		}
	}
}

// watchError is why the service has ended a watch, or nil.
func watchError(resp *pb.WatchResponse) error {
	switch {
	case resp.CompactRevision != 0:
		return rpctypes.ErrCompacted
	case resp.Canceled:
		return fmt.Errorf("the server canceled the watch: %w", serverError(errors.New(resp.CancelReason)))
	}
	return nil
}

// event is what an event says of an entry in scope, if it does. An entry that was written over, so that it is none
// any more, is gone.
func (s *store) event(ev *mvccpb.Event, scope driver.Scope) (driver.Event, bool) {
	q, ok := s.queue(string(ev.Kv.Key), scope)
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
	return driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: q, ID: id}}, ok && isEntry(id, q)
}
