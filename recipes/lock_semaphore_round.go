package recipes

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A permitRound is one round of a permitGate.
type permitRound struct {
	gate    *permitGate
	tickets []*ticket // all of their entries were created before the survey

	entries      []driver.Surveyed
	totals       []int64      // totals[i] is the number of permits ahead of entries[i], capped at allPermits
	awaitRemoval func() error // nil if the survey has no watch
	shrunk       bool         // entries may have left after the survey, so it may omit successors that have seen them
	limit        int
	limitEntry   driver.Entry
}

// run replies to the tickets that it can decide, and then waits until the others may fit. interrupt cancels ctx. If
// watch is set, the survey includes a watch. run reports whether the next round needs one.
func (r *permitRound) run(ctx context.Context, interrupt context.CancelFunc, watch bool) (watchNext bool, err error) {
	if err := r.read(ctx, watch); err != nil {
		return false, err
	}
	head, position := r.decideAll(ctx)
	if head == nil {
		return false, nil
	}
	blocker, waiting, err := r.findBlocker(ctx, position)
	if err != nil || blocker == nil || !r.startWaiting(head, blocker, interrupt) {
		return false, err
	}
	_, listsOnly := r.gate.session.queues.surveyor.(listSurveyor) // its surveys never have a watch
	switch {
	case waiting:
		err = r.gate.session.queues.Await(ctx, *blocker)
	case watch || listsOnly:
		err = r.awaitHolders(ctx, position)
	}
	if ctx.Err() != nil {
		err = nil // interrupted
	} else if c := r.gate.session.client; err == nil && (watch || waiting) && c.overlapsFreezeReads() {
		c.prefetchFreezesForGrant() // the next round may end a long wait
	}
	return !waiting, err
}

// read surveys the queue, and then reads the limit.
func (r *permitRound) read(ctx context.Context, watch bool) (err error) {
	s, q := r.gate.session, r.gate.queue
	switch {
	case watch:
		r.entries, r.awaitRemoval, err = s.queues.surveyor.WatchSurvey(ctx, q)
	case r.entries == nil:
		r.entries, err = s.queues.surveyor.Survey(ctx, q)
	}
	if err != nil {
		return err
	}
	r.entries, r.shrunk, err = s.completeTags(ctx, q, r.entries)
	if err != nil {
		return err
	}
	if r.shrunk {
		if err := r.dropRemoved(ctx); err != nil {
			return err
		}
	}
	r.totals = make([]int64, len(r.entries)+1)
	for i, e := range r.entries {
		r.totals[i+1] = min(allPermits, r.totals[i]+int64(e.Tag)) // other recipes' tags are at least allPermits
	}
	r.limit, r.limitEntry, err = r.tickets[0].sem.rereadLimit(ctx, s)
	return err
}

// dropRemoved drops the entries that were removed since the survey. Otherwise, a ticket could get the permits of an entry
// that outlasted its own.
func (r *permitRound) dropRemoved(ctx context.Context) error {
	current, err := r.gate.session.queues.surveyor.Survey(ctx, r.gate.queue)
	if err != nil {
		return err
	}
	present := make(map[string]bool, len(current))
	for _, e := range current {
		present[e.ID] = true
	}
	r.entries = slices.DeleteFunc(r.entries, func(e driver.Surveyed) bool { return !present[e.ID] })
	return nil
}

// decideAll replies to every ticket that need not wait. It returns the first of the others and its position, or nil.
func (r *permitRound) decideAll(ctx context.Context) (head *ticket, position int) {
	next := 0 // tickets and entries are in the same order
	for _, t := range r.tickets {
		i := len(r.entries)
		if t.id != "" {
			if i = indexOfID(r.entries[next:], t.id); i < 0 {
				r.gate.reply(t, decision{err: driver.ErrGone})
				continue
			}
			i += next
			next = i
		}
		if d, final := r.decide(ctx, t, i, head == nil); final {
			r.gate.reply(t, d)
		} else if head == nil {
			head, position = t, i
		}
	}
	return head, position
}

// decide returns the decision for a ticket at position i. final is false if the ticket must keep waiting. first means
// that no earlier ticket is waiting.
func (r *permitRound) decide(ctx context.Context, t *ticket, i int, first bool) (d decision, final bool) {
	d = decision{total: r.totals[i] + int64(t.info.Permits), limit: r.limit, hasSuccessors: r.shrunk || i < len(r.entries)-1}
	d.err = checkPermits(t.info.Permits, r.limit)
	switch {
	case d.err != nil:
	case i >= maxSemaphoreEntries:
		d.err = fmt.Errorf("%w: the semaphore has %d holders and waiters, and the limit is %d; retry later, or split the semaphore",
			ErrFull, i, maxSemaphoreEntries)
	case d.total <= int64(r.limit):
		d.fits = true
	case !t.patient:
		for ; i > 0 && d.blocker == nil && d.err == nil; i-- {
			d.blocker, d.err = r.gate.session.readSurveyed(ctx, r.gate.queue, r.entries[i-1])
		}
	default: // if the limit was lowered, the first waiter must stop looking like a holder
		return d, first && (t.stale || d.total <= int64(t.info.Limit))
	}
	return d, true
}

// A waiter watches the waiter that is several positions ahead, so that waiters wake up in parallel when permits are
// released faster than they can wake each other. That stride is at most half of the distance to the first waiter, and
// at most the number of holders divided by strideDivisor, which bounds both the idle permits and the extra wake-ups.
const strideDivisor = 25

// findBlocker returns an entry ahead of the given position, or nil if the survey is outdated. waiting means that the
// entry is not admitted. It must then be removed or marked as granted before any entry behind it fits.
func (r *permitRound) findBlocker(ctx context.Context, position int) (blocker *driver.Entry, waiting bool, err error) {
	holders, _ := slices.BinarySearch(r.totals[1:], int64(r.limit)+1)
	i := position - max(1, min(holders/strideDivisor, (position-holders)/2))
	// Only this goroutine writes gate.blocker. A holder's entry is needed only for errors, so an old copy will do.
	if known := r.gate.blocker; i < holders && known != nil && known.ID == r.entries[i].ID {
		return known, false, nil
	}
	if blocker, err = r.gate.session.readSurveyed(ctx, r.gate.queue, r.entries[i]); blocker == nil {
		return nil, false, err
	}
	return blocker, i >= holders && !readEntry(*blocker).admission.covers(r.totals[i+1]), nil
}

// startWaiting records that head is blocked. It returns false if a ticket already needs another round.
func (r *permitRound) startWaiting(head *ticket, blocker *driver.Entry, interrupt context.CancelFunc) bool {
	g := r.gate
	g.session.gates.mu.Lock()
	defer g.session.gates.mu.Unlock()
	g.head, g.interrupt, g.blocker, g.limit = head, interrupt, blocker, r.limit
	g.length = len(r.entries) + max(0, len(g.tickets)-len(r.tickets))
	if g.interruptIfNeededLocked() {
		return false
	}
	for _, t := range g.tickets { // see joinGate
		t.survey = nil
	}
	return true
}

// awaitHolders blocks until the limit changes or an entry ahead of the given position is removed.
func (r *permitRound) awaitHolders(ctx context.Context, position int) error {
	s := r.gate.session
	waits := []func() error{func() error { return s.queues.Await(ctx, r.limitEntry) }}
	if r.awaitRemoval != nil {
		waits = append(waits, r.awaitRemoval)
	} else {
		for _, e := range r.entries[:position] {
			waits = append(waits, func() error { return s.queues.Await(ctx, *e.Entry) })
		}
	}
	results := make(chan error, len(waits))
	for _, wait := range waits {
		if !s.client.spawn(func() { results <- wait() }) { // exits when the round ends
			return driver.ErrClosed
		}
	}
	return <-results
}
