package dynamodb

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/flight"
	"github.com/lockctl/lockctl/recipes/driver"
)

// sharedReadTimeout is the maximum duration of a shared read.
const sharedReadTimeout = 5 * time.Second

// A sharedRead is the result of a read that concurrent callers share, because a process can have many waiters for one lock.
type sharedRead struct {
	item  item
	found bool

	sem    chan struct{} // held by the caller that is trying to acquire the lock
	holder *driver.Lease // the holder after that attempt, so the others can skip theirs; guarded by sem
}

// readShared returns a lock's item as of some instant during the call.
func (s *store) readShared(ctx context.Context, name string) (*sharedRead, error) {
	deadline := time.Now().Add(sharedReadTimeout)
	if own, ok := ctx.Deadline(); ok && own.Before(deadline) {
		deadline = own
	}
	return flight.Fresh(ctx, &s.reads, flight.Request[*sharedRead]{
		Key: name, Owner: &s.readers, ErrClosed: driver.ErrClosed,
		Do: func() (read *sharedRead, err error) {
			ctx, cancel := context.WithDeadline(s.readers.Context(), deadline)
			defer cancel()
			read = &sharedRead{sem: make(chan struct{}, 1)}
			read.item, read.found, err = s.get(ctx, name)
			return read, err
		},
	})
}
