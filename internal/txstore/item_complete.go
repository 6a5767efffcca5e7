package txstore

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// completions keeps one CompleteItems in flight for each work queue. The acknowledgements that arrive in the meantime form
// the next request. The zero value is ready to use.
type completions struct {
	mu          sync.Mutex
	waiting     map[string][]*queuedCompletion // has a key for each queue with a request in flight
	pausedUntil time.Time                      // the backend lacks CompleteItems
}

type queuedCompletion struct {
	Completion
	ctx    context.Context
	result chan error
}

func (s *session) Complete(ctx context.Context, own, old driver.Entry) error {
	s.roster.leaving(own.ID) // after an error, package recipes calls Leave
	err := s.store.completeTogether(ctx, Completion{Claim: keyOf(own), Version: old.Revision})
	if errors.Is(err, dispatch.ErrUnsupported) {
		write := s.store.writeOf(old, nil)
		if err = s.store.send(ctx, func(ctx context.Context) error { return s.store.ops.Complete(ctx, keyOf(own), write) }); err == nil {
			s.store.wrote(old.Queue, write.hint(), write.Quiet)
		}
	}
	if err == nil {
		s.roster.forget(own.ID)
	}
	return err
}

// completeTogether adds an acknowledgement to its queue's next request, and waits for the result.
func (s *Store) completeTogether(ctx context.Context, completion Completion) error {
	queued := &queuedCompletion{completion, ctx, make(chan error, 1)}
	if err := s.queueCompletion(queued); err != nil {
		return err
	}
	select {
	case err := <-queued.result:
		return err
	case <-ctx.Done():
		return s.explain(ctx.Err())
	}
}

func (s *Store) queueCompletion(queued *queuedCompletion) error {
	c, queue := &s.completions, Topic(queued.Claim.Queue.Name)
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.pausedUntil) {
		return dispatch.ErrUnsupported
	}
	waiting, sending := c.waiting[queue]
	if !sending && !s.tasks.GoPooled(func() {
		for batch := c.next(queue); len(batch) > 0; batch = c.next(queue) {
			s.sendCompletions(queue, batch)
		}
	}) {
		return driver.ErrClosed
	}
	if c.waiting == nil {
		c.waiting = map[string][]*queuedCompletion{}
	}
	c.waiting[queue] = append(waiting, queued)
	return nil
}

// next returns the acknowledgements for a queue's next request. If there are none, the sender must exit.
func (c *completions) next(queue string) []*queuedCompletion {
	runtime.Gosched() // workers that received their items together often finish together
	c.mu.Lock()
	defer c.mu.Unlock()
	waiting := slices.DeleteFunc(c.waiting[queue], func(q *queuedCompletion) bool { return q.ctx.Err() != nil })
	n := min(len(waiting), dispatch.MaxTake)
	c.waiting[queue] = waiting[n:]
	if n == 0 {
		delete(c.waiting, queue)
	}
	return waiting[:n]
}

func (s *Store) sendCompletions(queue string, batch []*queuedCompletion) {
	request := make([]Completion, len(batch))
	for i, queued := range batch {
		request[i] = queued.Completion
	}
	items := ItemRegister(queue, "")
	quiet := s.quiet(items, false)
	ctx, cancel := context.WithCancel(s.tasks.Context())
	defer cancel()
	defer context.AfterFunc(batch[len(batch)-1].ctx, cancel)() // all callers wait equally long, so the last one gives up last
	var completed []bool
	err := s.send(ctx, func(ctx context.Context) (err error) {
		completed, err = s.ops.CompleteItems(ctx, request, quiet)
		return err
	})
	switch {
	case err == nil:
		s.wroteMany(items, len(batch), Progress, quiet)
	case errors.Is(err, dispatch.ErrUnsupported):
		s.completions.mu.Lock()
		s.completions.pausedUntil = time.Now().Add(declinePause)
		s.completions.mu.Unlock()
	}
	for i, queued := range batch {
		if err == nil && !completed[i] {
			queued.result <- driver.ErrConflict
		} else {
			queued.result <- err
		}
	}
}
