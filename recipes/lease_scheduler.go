package recipes

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A requestClass is the priority of a request to a lease store. Lower values go first.
type requestClass int

const (
	classRenewal requestClass = iota
	classRelease
	classNormal // acquisitions, publications and reads of one lock
	classBulk   // listings and pruning; queued with classNormal
)

const (
	defaultPoolSize = 64 // see driver.Pooled
	maxBulkRequests = 4
)

// A requestScheduler decides when a lease client may send each request, so that the client's own load cannot delay its
// renewals. Connection pools have no priorities, so requests wait here instead. Renewals go first, and one slot is
// reserved for them unless there is no other.
//
// This also protects existing holds from new ones: once renewals occupy the whole pool, no acquisition is sent.
type requestScheduler struct {
	size int           // maximum number of requests in flight
	bulk chan struct{} // a semaphore that keeps slow requests from occupying most slots

	mu      sync.Mutex
	active  int                  // requests in flight
	others  int                  // requests in flight that are not renewals
	waiting [classBulk]list.List // FIFO queues of chan struct{}; closing one grants a slot
}

func newRequestScheduler(size int) *requestScheduler {
	if size <= 0 {
		size = defaultPoolSize
	}
	return &requestScheduler{size: size, bulk: make(chan struct{}, min(max((size-1)/2, 1), maxBulkRequests))}
}

// do calls request once a slot is available.
func (s *requestScheduler) do(ctx context.Context, class requestClass, request func() error) error {
	if class == classBulk {
		select {
		case s.bulk <- struct{}{}:
			defer func() { <-s.bulk }()
		case <-ctx.Done():
			return fmt.Errorf("the request was not sent because the client's earlier listings have not finished: %w", ctx.Err())
		}
		class = classNormal
	}
	if err := s.enter(ctx, class); err != nil {
		return err
	}
	defer s.leave(class)
	return request()
}

// tryEnter takes a slot if one is available immediately.
func (s *requestScheduler) tryEnter(class requestClass) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.take(class)
}

// enter waits for a slot. If it returns nil, the caller must call leave when its request has finished.
func (s *requestScheduler) enter(ctx context.Context, class requestClass) error {
	s.mu.Lock()
	if s.take(class) {
		s.mu.Unlock()
		return nil
	}
	granted := make(chan struct{})
	waiter := s.waiting[class].PushBack(granted)
	s.mu.Unlock()
	select {
	case <-granted:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-granted:
		s.free(class)
	default:
		s.waiting[class].Remove(waiter)
	}
	if class != classRenewal && s.others == 0 && s.waiting[classRenewal].Len() > 0 {
		return fmt.Errorf("the request was not sent because renewals occupy all of the client's connections "+
			"(if the backend is healthy, hold fewer locks per client or raise the TTL): %w", ctx.Err())
	}
	return fmt.Errorf("the request was not sent because the client's earlier requests have not been answered: %w", ctx.Err())
}

func (s *requestScheduler) leave(class requestClass) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free(class)
}

// take takes a slot if the class may have one. It never overtakes a waiter of the same or a higher priority, because
// free leaves no such slot unassigned. The caller must hold s.mu.
func (s *requestScheduler) take(class requestClass) bool {
	if s.active == s.size || class != classRenewal && s.others == max(s.size-1, 1) {
		return false
	}
	s.active++
	if class != classRenewal {
		s.others++
	}
	return true
}

// free passes a slot to the first waiter that may have it. The caller must hold s.mu.
func (s *requestScheduler) free(class requestClass) {
	s.active--
	if class != classRenewal {
		s.others--
	}
	for next := range classBulk {
		if queue := &s.waiting[next]; queue.Len() > 0 && s.take(next) {
			close(queue.Remove(queue.Front()).(chan struct{}))
			return
		}
	}
}

// release releases a lease, ahead of any acquisitions that are waiting to be sent.
func (c *leaseCore) release(ctx context.Context, lease driver.Lease) error {
	return c.requests.do(ctx, classRelease, func() error { return c.leaser.Release(ctx, lease) })
}

// acquireTimeout limits an acquire request, and separately its wait for a slot. With one timeout for both, an overloaded
// client would send only requests that are about to be canceled.
func (c *leaseCore) acquireTimeout() time.Duration {
	return min(c.client.opts.ConnectTimeout, c.TTL()/renewDivisor)
}

// enterToAcquire waits for a slot of classNormal for an acquire request.
func (c *leaseCore) enterToAcquire(ctx context.Context) error {
	if c.requests.tryEnter(classNormal) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.acquireTimeout())
	defer cancel()
	defer context.AfterFunc(c.client.ctx, cancel)()
	return c.requests.enter(ctx, classNormal)
}
