package txstore

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// A Publisher is an EnqueueOps whose database cannot run code at commit, so that committed items stay hidden until a client
// publishes them. TakeItems and PeekItems must do so. The producer does too, for listings and for mirroring workers.
type Publisher interface {
	// Publish moves some of a queue's committed items into the queue. It reports whether it found any, and whether others remain,
	// including those of open transactions.
	Publish(ctx context.Context, queue string) (found, pending bool, err error)
}

const (
	minPublishDelay = 10 * time.Millisecond
	// publishGrace is how long Close waits for the items of a process that exits right after its commit.
	publishGrace = time.Second
)

// publishAfterCommit polls until no transaction has items for a queue.
func (e *enqueuer) publishAfterCommit(queue string) {
	p, ok := e.ops.(Publisher)
	if !ok {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.publishing == nil {
		e.publishing = map[string]bool{}
	}
	if _, running := e.publishing[queue]; !running {
		ctx, stop := retry.WithGrace(e.store.tasks.Context(), publishGrace)
		e.store.tasks.Go(func() {
			defer stop()
			e.keepPublishing(ctx, p, queue)
		})
	}
	e.publishing[queue] = true
}

func (e *enqueuer) keepPublishing(ctx context.Context, p Publisher, queue string) {
	s := e.store
	for delay, closing := minPublishDelay, false; !closing; {
		closing = retry.Sleep(s.tasks.Context(), delay) != nil
		pending := true
		err := s.attempt(s.tasks.Context(), "publish the items of committed transactions", func() (err error) {
			for found := true; found && pending && err == nil; {
				found, pending, err = e.publish(ctx, p, queue)
			}
			return err
		})
		e.mu.Lock()
		staged := e.publishing[queue]
		e.publishing[queue] = false
		if !staged && (!pending || errors.Is(err, errStuck)) {
			delete(e.publishing, queue)
			closing = true
		}
		e.mu.Unlock()
		delay = min(2*delay, s.poll)
		if staged {
			delay = minPublishDelay
		}
	}
}

// publish sends one request. Unlike Store.send, it works while the Store is closing.
func (e *enqueuer) publish(ctx context.Context, p Publisher, queue string) (found, pending bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, e.store.timeout)
	defer cancel()
	if err := e.store.slots.acquire(ctx); err != nil {
		return false, true, err
	}
	defer e.store.slots.release()
	if found, pending, err = p.Publish(ctx, queue); found {
		e.store.hub.deliver(queue, Added)
	}
	return found, pending || err != nil, err
}
