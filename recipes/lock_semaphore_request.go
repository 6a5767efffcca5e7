package recipes

import (
	"context"
	"fmt"
	"math"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A permitRequest is the contender for one Acquire or TryAcquire call. It writes the caller's entry, and leaves reading
// and waiting to the session's permitGate.
type permitRequest struct {
	sem         *Semaphore
	qe          *queueEntry
	permitInfo  permitInfo        // as written to the entry
	unconfirmed bool              // an update failed, so the stored entry may not match permitInfo
	survey      []driver.Surveyed // from the creation of the entry, until the gate has it

	decision // the gate's latest
}

func (r *permitRequest) checkFree(ctx context.Context, l *lockable) error {
	name := r.sem.name
	s, err := r.sem.client.session(ctx)
	defer s.done()
	if err == nil { // unlike a survey, this read is linearizable, so the survey reflects every earlier release
		_, _, err = r.sem.readLimit(ctx)
	}
	if err == nil {
		if err = r.ask(ctx, s, false); err != nil && s.ended() {
			return s.lossError(name)
		}
	}
	if err != nil {
		return fmt.Errorf("lock %q: %w", name, mapError(err))
	}
	if !r.fits {
		if l.client.store.reap(ctx, r.blocker) {
			return r.checkFree(ctx, l)
		}
		return newHeldError(name, r.blocker, nil)
	}
	r.permitInfo.Limit = r.limit
	return nil
}

// send is the request's enterFunc.
func (r *permitRequest) send(qe *queueEntry, value []byte) (own driver.Entry, _ *driver.Entry, err error) {
	own, r.survey, err = qe.session.queues.surveyor.EnterTagged(qe.session.ctx, qe.lock.queue, value, uint32(r.permitInfo.Permits))
	return own, nil, err
}

func (r *permitRequest) entry() (metaTemplate, enterFunc) {
	return r.sem.newTemplate(KindSemaphore, "", r.permitInfo), r.send
}

func (r *permitRequest) exclusive() bool { return false }

func (r *permitRequest) awaitFront(ctx context.Context, qe *queueEntry) error {
	r.qe, r.unconfirmed = qe, false
	return qe.keepWaiting(ctx, r.step)
}

func (r *permitRequest) checkFront(ctx context.Context, qe *queueEntry) error {
	r.qe = qe
	err := r.ask(ctx, qe.session, false)
	switch lost := qe.lossError(); {
	case lost != nil:
		qe.leave()
		return lost
	case err != nil:
		return qe.leaveAfterReadError(ctx, err)
	case !r.fits:
		qe.leave()
		return newHeldError(r.sem.name, r.blocker, nil)
	}
	return nil
}

// ask gets a decision from the gate. If the request has no entry yet, the decision applies to the end of the queue.
func (r *permitRequest) ask(ctx context.Context, s *session, patient bool) error {
	t := &ticket{sem: r.sem, info: r.permitInfo, stale: r.unconfirmed, patient: patient, survey: r.survey}
	r.survey = nil
	if r.qe != nil {
		own := r.qe.snapshot()
		t.id, t.revision = own.ID, own.Revision
	}
	r.decision = s.decide(ctx, t)
	if r.limit > 0 {
		r.sem.lastLimit.Store(int64(r.limit))
	}
	return r.err
}

// step is the step function for keepWaiting.
func (r *permitRequest) step(ctx context.Context) (bool, error) {
	s := r.qe.session
	err := r.ask(ctx, s, true)
	if r.blocker != nil {
		r.qe.predecessor = r.blocker
	}
	if err != nil || r.fits {
		return err == nil, err
	}
	r.permitInfo.Limit, r.unconfirmed = r.limit, true // the limit was lowered; stop looking like a holder
	meta, _ := r.entry()
	own, err := s.drv.Update(ctx, r.qe.snapshot(), s.withTTL(r.qe.lock.queue, meta.encode(r.qe.joined)))
	if err != nil {
		return false, err
	}
	s.confirm(r.qe, own)
	r.unconfirmed = false
	return false, nil
}

// granted marks the entry as granted if other clients may regard it as a waiter.
func (r *permitRequest) granted(hold *Hold) {
	r.qe.predecessor = nil
	if r.hasSuccessors || r.unconfirmed || r.total > int64(r.permitInfo.Limit) {
		r.sem.client.spawn(func() { // exits when the store confirms or the hold ends
			_ = hold.updateMeta(hold.ctx, "mark permits as held in semaphore", func(meta *entryMeta) { meta.Granted = true })
		})
	}
}

// allPermits is the weight of another recipe's entry, such as a mutex's. It exceeds every limit, but is small
// enough that sums do not overflow.
const allPermits int64 = math.MaxInt32 + 1

func weight(e Entry) int64 {
	if e.Permits < 1 || e.Permits > math.MaxInt32 {
		return allPermits
	}
	return int64(e.Permits)
}

// admitted infers a semaphore's holders from the metadata in its entries. An entry counts as admitted if the
// permits up to and including its own fit the limit that it recorded, or if it is marked as granted. It returns the
// number of admitted entries at the head of the queue.
//
// The result can lag. If the limit was lowered, an admitted entry may still be waiting; the first such waiter then
// updates its entry. An entry that is not admitted is either waiting or about to mark itself as granted. Entries
// behind it may hold permits if they joined after the limit was raised.
func admitted(queue []Entry) int {
	var total int64
	for i, e := range queue {
		total += weight(e)
		if total >= allPermits || !e.admission.covers(total) {
			return i
		}
	}
	return len(queue)
}

// covers reports whether an entry is admitted, given the permits up to and including its own.
func (a admission) covers(total int64) bool { return a.Granted || total <= int64(a.Limit) }
