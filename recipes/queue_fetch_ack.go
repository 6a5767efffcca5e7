package recipes

import (
	"context"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// While a queue has a backlog, Work acknowledges an item in the request that takes the next one. Item.Ack cannot do that,
// because its caller may never call Take again.

// A sharedAck is an acknowledgment that the fetcher sends with a taker's request.
type sharedAck struct {
	dispatch.Ack
	// result receives what driver.Claimer.Complete would return, or batch.ErrDeclined if the acknowledgment was not sent.
	result chan error
}

// ackAndTake is like Ack, but may also start the wait of next. The caller must then pass next to traceTake.
func (i *Item[T]) ackAndTake(ctx context.Context, next *taker) error {
	return i.settle(ctx, "acknowledge", func() *itemRecord {
		i.shared = i.queue.fetcher.addWithAck(next, i.hold.entry, i.entry)
		return nil
	})
}

// addWithAck adds a taker together with the acknowledgment of its previous item. It does nothing and returns nil unless the
// fetcher's next request is a take in the claim's session.
func (f *itemFetcher) addWithAck(t *taker, claim *queueEntry, item driver.Entry) *sharedAck {
	ack := &sharedAck{dispatch.Ack{Claim: claim.beginCompleting(), Item: item}, make(chan error, 1)}
	f.mu.Lock()
	defer f.mu.Unlock()
	if t.added || f.busy != claim.session || f.addLocked(t) != nil {
		return nil
	}
	t.ack = ack
	return ack
}

// await returns the result of the acknowledgment. A nil sharedAck was not sent.
func (a *sharedAck) await(ctx context.Context) error {
	if a == nil {
		return batch.ErrDeclined
	}
	select {
	case err := <-a.result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// declineAck makes the worker send its acknowledgment alone, unless the fetcher has sent it. The caller holds itemFetcher.mu.
func (t *taker) declineAck() {
	if t.ack != nil {
		t.ack.result <- batch.ErrDeclined
		t.ack = nil
	}
}

// sharedAcks are the acknowledgments in one request.
type sharedAcks []*sharedAck

// nextRequest returns the number of items to take, and the acknowledgments, whose results the caller must report.
func (f *itemFetcher) nextRequest() (limit int, acks sharedAcks) {
	f.mu.Lock()
	defer f.mu.Unlock()
	limit = min(len(f.takers), dispatch.MaxTake)
	for _, t := range f.takers[:limit] {
		if t.ack != nil {
			acks, t.ack = append(acks, t.ack), nil
		}
	}
	return limit, acks
}

func (acks sharedAcks) request() []dispatch.Ack {
	request := make([]dispatch.Ack, len(acks))
	for i, a := range acks {
		request[i] = a.Ack
	}
	return request
}

// report passes on a result of dispatch.Dispatcher.TakeItems.
func (acks sharedAcks) report(acked []bool) {
	for i, a := range acks {
		switch {
		case acked == nil:
			a.result <- ErrUnavailable
		case acked[i]:
			a.result <- nil
		default:
			a.result <- driver.ErrConflict
		}
	}
}
