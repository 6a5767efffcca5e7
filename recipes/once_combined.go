package recipes

import (
	"context"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Most keys are new and have one caller. With a batch.Recorder, the request that locks such a key also shows that it has no result,
// and the request that records the result also unlocks it. In every other case, the caller sends each request separately.

// A onceContender locks a key. Its entry's request also checks the registers that onceStore.admit would read.
type onceContender struct {
	*lockMode
	registers []driver.Queue // from onceStore.checks
	found     *onceFindings
}

// onceFindings are what a caller has learned while it acquired the key's lock. A false field means unknown.
type onceFindings struct {
	noResult  bool // the key's record was empty
	announced bool // the retention state existed
}

func (c onceContender) entry() (metaTemplate, enterFunc) { return c.meta, c.send }

func (c onceContender) send(qe *queueEntry, value []byte) (driver.Entry, *driver.Entry, error) {
	recorder := qe.session.queues.recorder
	if recorder == nil || c.registers == nil {
		return qe.sendEnter(value)
	}
	own, ahead, empty, err := recorder.EnterAndCheck(qe.session.ctx, qe.lock.queue, value, c.registers)
	*c.found = (onceFindings{})
	if empty != nil {
		*c.found = onceFindings{noResult: empty[0], announced: len(empty) > 1 && !empty[1]}
	}
	return own, ahead, err
}

// checks returns the registers that onceFindings describes, in that order. It returns nil if this process is writing a result for
// the key, which could move to a register after that was checked.
func (p *onceStore) checks(key string) []driver.Queue {
	p.mu.Lock()
	unsaved := p.unsaved[key]
	p.mu.Unlock()
	if unsaved != nil {
		return nil
	}
	registers := []driver.Queue{p.register(key).queue}
	if p.sweeper.announcementDue() {
		registers = append(registers, p.sweeper.state.queue)
	}
	return registers
}

// createAndUnlock tries to store the first record of a key and to release its lock in one request. If it returns false, the
// request may still do both.
func (rs onceRecords) createAndUnlock(ctx context.Context, call *onceCall, r onceRecord) bool {
	qe := call.hold.entry
	recorder := qe.session.queues.recorder
	if recorder == nil || call.vacant.Version != 0 || !call.hold.live() {
		return false
	}
	r.Retention = rs.retention
	register := call.vacant.register
	_, data, err := register.encode(r, driver.Entry{})
	if err != nil {
		return false
	}
	if recorder.CreateAndLeave(ctx, register.queue, data, qe.beginCompleting()) != nil {
		return false
	}
	call.hold.endRemoved()
	return true
}
