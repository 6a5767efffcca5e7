package txstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

var _ dispatch.Dispatcher = (*session)(nil)

// A claimTime relates the server's clock to the client's. A slow reply only makes converted times earlier.
type claimTime struct{ created, received time.Time }

func (s *session) TakeItems(ctx context.Context, t dispatch.Take) ([]dispatch.Taken, []bool, error) {
	lane, err := s.lanes.acquire(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer s.lanes.release(lane)
	items, failovers := ItemRegister(t.Queue, ""), s.store.backend.Failovers.current()
	request := Take{Session: s.id, Lane: lane, Queue: t.Queue, Limit: t.Limit, Now: time.Now(), Value: t.Claim, Quiet: s.store.quiet(items, true)}
	request.ID, request.Sequence = s.newEntryID()
	s.roster.set(items, request.ID, failovers, false)
	defer s.roster.forget(request.ID) // renewals then remove any claim that was not confirmed
	for _, ack := range t.Acks {
		s.roster.leaving(ack.Claim.ID) // as in Complete
		request.Completions = append(request.Completions, Completion{Claim: keyOf(ack.Claim), Version: ack.Item.Revision})
	}
	if last := s.lastClaim.Load(); last != nil && len(t.Acks) > 0 {
		request.Until = last.created.Add(t.Deadline.Sub(last.received))
	}

	rows, acked, err := s.sendTake(ctx, request)
	if err != nil {
		return nil, nil, err
	}
	if len(rows) > 0 {
		s.lastClaim.Store(&claimTime{rows[0].Claim.Created, time.Now()})
	}
	for i, completed := range acked {
		if completed {
			s.roster.forget(t.Acks[i].Claim.ID)
		}
	}
	taken := make([]dispatch.Taken, len(rows))
	for i, r := range rows {
		r.Claim.Version, r.Claim.Session, r.Claim.Value = r.Claim.Revision, s.id, t.Claim
		r.Item.Queue = driver.Queue{Space: driver.SpaceItem, Name: r.Claim.Queue.Name}
		s.roster.set(r.Claim.Queue, r.Claim.ID, failovers, true)
		taken[i] = dispatch.Taken{Claim: r.Claim.entry(), Item: r.Item.entry()}
	}
	if n := len(rows) + len(acked); n > 0 {
		s.store.wroteMany(items, n, Progress, request.Quiet)
	}
	return taken, acked, nil
}

// sendTake repeats a request until its claims are known. If it has completions, later attempts only read its claims: they
// could not tell whether a missing item was removed by this session, and not every routine obeys Take.Until.
func (s *session) sendTake(ctx context.Context, request Take) (rows []TakenRows, completed []bool, _ error) {
	for backoff := (retry.Backoff{}); ; {
		err := s.store.send(ctx, func(ctx context.Context) (err error) {
			rows, completed, err = s.store.ops.TakeItems(ctx, request)
			return err
		})
		switch {
		case err == nil && request.Completions == nil:
			return rows, nil, nil
		case err == nil:
			return rows, completed, nil
		case isFinal(err):
			return nil, nil, s.check(err)
		case retry.Sleep(ctx, backoff.Next()) != nil:
			return nil, nil, fmt.Errorf("%w: %w", err, ctx.Err())
		case request.Completions != nil:
			request.Completions, request.Limit = nil, 0
		}
	}
}

func (s *session) PeekItems(ctx context.Context, queue string) (dispatch.Outlook, error) {
	for reaped := []string(nil); ; {
		var p Peeked
		if err := s.store.resend(ctx, func(ctx context.Context) (err error) {
			p, err = s.store.ops.PeekItems(ctx, queue, time.Now())
			return err
		}); err != nil {
			return dispatch.Outlook{}, err
		}
		expired := slices.DeleteFunc(p.Expired, func(id string) bool { return slices.Contains(reaped, id) })
		if len(expired) == 0 || !p.Claimed {
			p.Pause.Queue = PauseRegister(queue)
			o := dispatch.Outlook{Ready: p.Ready, Claimed: p.Claimed, Due: p.Due, Pause: p.Pause.entry(), PauseAge: p.PauseAge, Warning: p.Warning}
			if p.Next > 0 {
				o.Expiry = p.Next + expirySlack
			}
			return o, nil
		}
		if err := s.store.reap(ctx, expired); err != nil {
			return dispatch.Outlook{}, err
		}
		reaped = append(reaped, expired...) // their remaining entries are guarded
	}
}

// WatchItems polls as a tail does, which finds the changes whose hints were throttled.
func (s *session) WatchItems(queue string, interrupt <-chan struct{}) (wait func(context.Context, time.Duration) bool, stop func()) {
	hub := s.store.hub
	added, onAdded := signal()
	changed, onChanged := signal()
	sub := &subscriber{topic: queue, missed: onChanged, hinted: func(hint Hint) {
		switch hint {
		case Progress:
		case Added:
			onAdded()
		default:
			onChanged()
		}
	}}
	hub.subscribe(sub)
	interval := busyPoll
	return func(ctx context.Context, timeout time.Duration) (wasAdded bool) {
		if !hub.isLive(queue) {
			timeout = min(timeout, s.store.poll)
		}
		timer := time.NewTimer(min(timeout, interval))
		defer timer.Stop()
		select {
		case <-timer.C:
			interval = min(pollGrowth*interval, keepalive)
			return false
		case <-added:
			wasAdded = true
		case <-changed:
		case <-interrupt:
		case <-ctx.Done():
		}
		interval = busyPoll
		return wasAdded
	}, func() { hub.unsubscribe(sub) }
}
