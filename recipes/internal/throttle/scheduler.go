package throttle

import (
	"container/list"
	"context"
	"fmt"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
)

// A Class is the priority of a request to a lease store. Lower values go first.
type Class int

// The classes of requests.
const (
	Renewal Class = iota
	Release
	Normal // acquisitions, publications and reads of one lock
	Bulk   // listings and pruning; queued with Normal, and valid only for Do
)

const (
	defaultPoolSize = 64 // see driver.Pooled
	maxBulkRequests = 4
)

// A Scheduler decides when a lease client may send each request, so that the client's own load cannot delay its
// renewals. Connection pools have no priorities, so requests wait here instead. Renewals go first, and one slot is
// reserved for them unless there is no other.
//
// This also protects existing holds from new ones: once renewals occupy the whole pool, no acquisition is sent.
type Scheduler struct {
	size int           // maximum number of requests in flight
	bulk chan struct{} // a semaphore that keeps slow requests from occupying most slots

	mu      sync.Mutex
	active  int             // requests in flight
	others  int             // requests in flight that are not renewals
	waiting [Bulk]list.List // FIFO queues of chan struct{}; closing one grants a slot
}

// NewScheduler returns a scheduler with one slot for each of a driver's connections. A size of 0 selects the default.
func NewScheduler(size int) *Scheduler {
	if size <= 0 {
		size = defaultPoolSize
	}
	return &Scheduler{size: size, bulk: make(chan struct{}, min(max((size-1)/2, 1), maxBulkRequests))}
}

// Do calls request once a slot is available. A context from [inflight.WithRenewal] overrides the class.
func (s *Scheduler) Do(ctx context.Context, class Class, request func() error) error {
	if inflight.IsRenewal(ctx) {
		class = Renewal
	}
	if class == Bulk {
		select {
		case s.bulk <- struct{}{}:
			defer func() { <-s.bulk }()
		case <-ctx.Done():
			return fmt.Errorf("the request was not sent because the client's earlier listings have not finished: %w", ctx.Err())
		}
		class = Normal
	}
	if err := s.Enter(ctx, class); err != nil {
		return err
	}
	defer s.Leave(class)
	return request()
}

// TryEnter takes a slot if one is available immediately.
func (s *Scheduler) TryEnter(class Class) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.take(class)
}

// Enter waits for a slot. If it returns nil, the caller must call Leave when its request has finished.
func (s *Scheduler) Enter(ctx context.Context, class Class) error {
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
	if class != Renewal && s.others == 0 && s.waiting[Renewal].Len() > 0 {
		return fmt.Errorf("the request was not sent because renewals occupy all of the client's connections "+
			"(if the backend is healthy, hold fewer locks per client or raise the TTL): %w", ctx.Err())
	}
	return fmt.Errorf("the request was not sent because the client's earlier requests have not been answered: %w", ctx.Err())
}

// Leave frees a slot that Enter or TryEnter has taken.
func (s *Scheduler) Leave(class Class) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free(class)
}

// take takes a slot if the class may have one. It never overtakes a waiter of the same or a higher priority, because
// free leaves no such slot unassigned. The caller must hold s.mu.
func (s *Scheduler) take(class Class) bool {
	if s.active == s.size || class != Renewal && s.others == max(s.size-1, 1) {
		return false
	}
	s.active++
	if class != Renewal {
		s.others++
	}
	return true
}

// free passes a slot to the first waiter that may have it. The caller must hold s.mu.
func (s *Scheduler) free(class Class) {
	s.active--
	if class != Renewal {
		s.others--
	}
	for next := range Bulk {
		if queue := &s.waiting[next]; queue.Len() > 0 && s.take(next) {
			close(queue.Remove(queue.Front()).(chan struct{}))
			return
		}
	}
}
