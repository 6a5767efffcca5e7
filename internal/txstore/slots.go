package txstore

import (
	"context"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
)

// connSlots limits the requests that use a pool's connections. The renewals of detached holds and waiters go first. A nil
// *connSlots has no limit.
type connSlots struct {
	taken   chan struct{} // a semaphore
	handoff chan struct{} // passes a taken slot to a waiting renewal
}

func newConnSlots(n int) *connSlots {
	return &connSlots{taken: make(chan struct{}, n), handoff: make(chan struct{})}
}

// acquire waits for a slot. If it returns nil, the caller must call release.
func (s *connSlots) acquire(ctx context.Context) error {
	if s == nil {
		return nil
	}
	var handoff <-chan struct{}
	if inflight.IsRenewal(ctx) {
		handoff = s.handoff
	}
	select {
	case s.taken <- struct{}{}:
	case <-handoff:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

func (s *connSlots) release() {
	if s == nil {
		return
	}
	select {
	case s.handoff <- struct{}{}:
	default:
		<-s.taken
	}
}
