package etcd

import (
	"context"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/lockctl/lockctl/recipes/driver"
)

// To serve a watch that starts in the past, etcd scans every later change in the cluster, and blocks all writes meanwhile. It
// then sends the first 1,000 revisions that match. Nothing reveals the cost beforehand, because one revision can have one change or
// thousands. So the driver reads a backlog backward, with one watch for each step, and stops before the scans become expensive.

// replayLimits bound a backlog. The last step can exceed them.
type replayLimits struct {
	revisions uint64
	changes   int           // in the scope
	bytes     int           // received, including the events that several steps repeat
	scanTime  time.Duration // the only measure of the changes outside the scope
}

var defaultReplayLimits = replayLimits{revisions: 100_000, changes: 100_000, bytes: 64 << 20, scanTime: 500 * time.Millisecond}

const (
	scanInterval     = 100 * time.Millisecond // how often etcd serves the watches that are behind
	revisionsPerScan = 1000                   // the most that it then sends to each

	// The lengths of steps, in revisions.
	firstStep = 250                  // stays within the limits, even if each revision is a full batch
	shortStep = revisionsPerScan - 1 // always fits in one response
	longStep  = 4 * shortStep        // saves scans while most revisions are outside the scope

	// byteTime is what a slow link needs for each byte of a response, which must not count as the time of its scan.
	byteTime = time.Microsecond
)

// A backlog has every change in a scope from the revision after start, up to that of its last event.
type backlog struct {
	start uint64
	steps [][]*mvccpb.Event // the latest first; none is empty
}

// A scan is etcd's first response to a watch that starts in the past.
type scan struct {
	events    []*mvccpb.Event
	compacted uint64 // the oldest revision that etcd has, if the watch started before it
	bytes     int
	took      time.Duration
}

// readBacklog returns the changes from oldest to now, or as many of the latest ones as etcd has and the limits allow.
func (s *store) readBacklog(ctx context.Context, scope driver.Scope, oldest, now uint64, watchdog *time.Timer) (backlog, error) {
	b, budget := backlog{start: now}, replayBudget{left: s.replay, step: firstStep}
	oldest = max(oldest, now-min(now, s.replay.revisions))
	for b.start > oldest && budget.step > 0 {
		from := b.start - min(budget.step, b.start-oldest)
		result, err := s.scanFrom(ctx, scope, from, len(b.steps) == 0, watchdog)
		switch {
		case err != nil:
			return b, s.mapError(err)
		case result.compacted != 0:
			oldest = result.compacted
		case b.connects(result.events):
			budget.spend(result, b.prepend(from, result.events))
		case budget.step == longStep:
			budget.shorten(result)
		default: // the member has not applied the changes that another one has sent
			return b, errLagging
		}
	}
	return b, nil
}

// connects reports whether b would have no gap after the given response to an earlier step.
func (b *backlog) connects(events []*mvccpb.Event) bool {
	if len(events) > 0 && revisionOf(events[len(events)-1]) >= b.start {
		return true
	}
	return len(b.steps) == 0 && len(transactions(events)) < revisionsPerScan
}

// prepend extends b back to from, and returns those of the events that were new.
func (b *backlog) prepend(from uint64, events []*mvccpb.Event) []*mvccpb.Event {
	end := b.start
	events = slices.Clone(slices.DeleteFunc(events, func(ev *mvccpb.Event) bool {
		return revisionOf(ev) <= from || len(b.steps) > 0 && revisionOf(ev) > end
	}))
	b.start = from
	if len(events) > 0 {
		b.steps = append(b.steps, events)
	}
	return events
}

// A replayBudget chooses the length of each step.
type replayBudget struct {
	left    replayLimits
	step    uint64 // 0 once the budget is spent
	dense   bool   // a long step has failed
	wasSlow bool
}

// spend records a step that added the given events. It expects older revisions to be similar.
func (b *replayBudget) spend(result scan, added []*mvccpb.Event) {
	b.left.changes -= len(added)
	b.left.bytes -= result.bytes
	slow := result.took > b.left.scanTime+scanInterval
	growth := int(max(1, revisionsPerScan/b.step))
	switch {
	case growth*len(added) > b.left.changes, growth*result.bytes > b.left.bytes, slow && b.wasSlow: // one slow step can be a hiccup
		b.step = 0
	case !b.dense && !slow && uint64(len(added))*longStep < b.step*revisionsPerScan/2:
		b.step = longStep
	default:
		b.step = shortStep
	}
	b.wasSlow = slow
}

// shorten records a long step that had too many revisions for one response.
func (b *replayBudget) shorten(result scan) {
	b.left.bytes -= result.bytes
	b.step, b.dense = shortStep, true
}

// scanFrom makes etcd scan its changes from the given revision. If mayBeEmpty is set, it also returns once a scan has
// probably found nothing, which etcd does not report.
func (s *store) scanFrom(ctx context.Context, scope driver.Scope, from uint64, mayBeEmpty bool, watchdog *time.Timer) (scan, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var requests sync.WaitGroup
	defer requests.Wait()
	defer cancel(nil)
	watchdog.Reset(watchTimeout)
	start := time.Now()
	stream, err := s.openWatch(ctx, s.watchRequest(scope, int64(from)))
	if err != nil {
		return scan{}, err
	}
	s.router.onLeave(stream, func() { cancel(errWatchMoved) })
	requests.Go(func() { cancel(s.health.keepConfirming(ctx)) })
	resp, err := recvWatch(ctx, stream)
	roundTrip := time.Since(start)
	if err == nil {
		watchdog.Reset(maxListTimeout) // the response can have hundreds of megabytes
		if mayBeEmpty {
			requests.Go(func() { sendBarrier(ctx, stream, s.scopePrefix(scope)) })
		}
		resp, err = recvWatch(ctx, stream)
	}
	if compacted := resp.GetCompactRevision(); compacted != 0 {
		return scan{compacted: uint64(compacted)}, nil
	}
	if err != nil {
		return scan{}, err
	}
	result := scan{events: resp.Events}
	for _, ev := range resp.Events {
		result.bytes += sizeOf(ev.Kv)
	}
	result.took = time.Since(start) - 2*roundTrip - time.Duration(result.bytes)*byteTime
	return result, nil
}

// sendBarrier waits until a scan has started, and then creates another watch. etcd confirms that after the scan has ended.
func sendBarrier(ctx context.Context, stream pb.Watch_WatchClient, key string) {
	select {
	case <-time.After(scanInterval * 3 / 2):
		_ = stream.Send(createRequest(&pb.WatchCreateRequest{Key: []byte(key)})) // Recv reports a broken stream
	case <-ctx.Done():
	}
}

func revisionOf(ev *mvccpb.Event) uint64 { return uint64(ev.Kv.ModRevision) }

// transactions splits events by revision.
func transactions(events []*mvccpb.Event) (all [][]*mvccpb.Event) {
	for len(events) > 0 {
		n := 1
		for n < len(events) && revisionOf(events[n]) == revisionOf(events[0]) {
			n++
		}
		all, events = append(all, events[:n]), events[n:]
	}
	return all
}
