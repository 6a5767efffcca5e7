package txstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

func (s *session) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	return s.EnterDetachable(ctx, q, value, "")
}

// EnterDetachable implements driver.DetachableEnterer. Only the entry's ID differs.
func (s *session) EnterDetachable(ctx context.Context, q driver.Queue, value []byte, mark string) (driver.Entry, *driver.Entry, error) {
	position, err := s.enter(ctx, Enter{Queue: q, Value: value}, mark)
	if err != nil {
		return driver.Entry{}, nil, err
	}
	return position.own(), position.ahead(), nil
}

func (p Position) own() driver.Entry {
	own := p.Own.entry()
	own.Alone, own.Repeated = p.Ahead == nil && p.Last, p.repeated
	return own
}

// deliveryLane is reserved for the entries that other sessions add with Deliver.
const deliveryLane = MaxLanes - 1

// lanes assigns a lane to each Enter in flight. It reuses them, so that the backend stores only as many as were needed.
type lanes struct {
	slots chan struct{}
	mu    sync.Mutex
	used  [deliveryLane]bool
}

func (l *lanes) acquire(ctx context.Context) (int, error) {
	select {
	case l.slots <- struct{}{}:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	lane := slices.Index(l.used[:], false)
	l.used[lane] = true
	return lane, nil
}

func (l *lanes) release(lane int) {
	l.mu.Lock()
	l.used[lane] = false
	l.mu.Unlock()
	<-l.slots
}

// newEntryID returns a new ID, and a number that is greater than those of the session's earlier IDs.
func (s *session) newEntryID() (string, uint64) {
	n := s.entries.Add(1)
	return s.id + "-" + strconv.FormatUint(n, 16), n
}

// enter repeats a request until its outcome is known. It appends mark to the entry's ID.
func (s *session) enter(ctx context.Context, request Enter, mark string) (position Position, err error) {
	if request.Queue.Raw != "" {
		return position, errRawPath
	}
	request.Lane, err = s.lanes.acquire(ctx)
	if err != nil {
		return position, err
	}
	defer s.lanes.release(request.Lane)
	request.Session, request.Quiet = s.id, s.store.quiet(request.Queue, true)
	defer func() {
		if err != nil {
			s.roster.forget(request.ID)
		}
	}()
	failovers := s.store.backend.Failovers.current()
	for backoff, unknown, repeated := (retry.Backoff{}), false, false; ; {
		if !unknown {
			s.roster.forget(request.ID)
			request.ID, request.Sequence = s.newEntryID()
			request.ID += mark
			s.roster.set(request.Queue, request.ID, failovers, false)
		}
		position, err = s.store.call(ctx, Call{Op: OpEnter, Enter: new(request)})
		if err == nil && unknown {
			err = s.identifyServer(ctx, position.Own.Key)
		}
		switch {
		case err == nil:
			position.Own.Value, position.repeated = request.Value, repeated
			s.roster.set(request.Queue, request.ID, failovers, true)
			s.members.record(position.Own, position.Lease)
			s.store.wrote(request.Queue, Added, request.Quiet)
			return position, nil
		case isPermanent(err) && unknown: // the entry may exist, and only the end of the session can remove it
			s.markDone()
			return position, err
		case isFinal(err) && !errors.Is(err, ErrDuplicate):
			return position, s.check(err)
		}
		unknown = !errors.Is(err, ErrDuplicate) // otherwise the entry was already removed, so start over
		repeated = repeated || !unknown
		if retry.Sleep(ctx, backoff.Next()) != nil {
			return position, fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}

func (s *session) Peek(ctx context.Context, seen driver.Entry) (driver.Entry, error) {
	current, err := s.store.get(ctx, seen.Queue)
	if err == nil && current.Revision != seen.Revision {
		return driver.Entry{}, driver.ErrConflict
	}
	return current, err
}

func (s *session) Claim(ctx context.Context, q driver.Queue, claim []byte, old driver.Entry, value []byte) (own, written driver.Entry, err error) {
	write := s.store.writeOf(old, value)
	position, err := s.enter(ctx, Enter{Queue: q, Value: claim, Claim: &write}, "")
	if err != nil {
		return own, written, err
	}
	return position.own(), write.written(position.Own.Revision, position.Own.Created), nil
}
