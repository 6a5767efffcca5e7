package recipes

import (
	"encoding/json"

	"github.com/lockctl/lockctl/recipes/driver"
)

// applyNotice emits the audit entry for a notice, and records a break as the outcome of the targeted hold.
func (h *historyBuilder) applyNotice(e driver.Entry) {
	var n notice
	if json.Unmarshal(e.Value, &n) != nil || n.Entry == "" {
		return
	}
	if hold := h.queues[n.queue()].hold(n.Entry); hold != nil && n.Kind == noticeBreak {
		outcome := hold.ensureOutcome()
		outcome.end, outcome.by, outcome.reason = EndBroken, n.Owner, n.Why
	}
	h.emit(Event{Type: EventAct, Act: n.act()})
}

// act returns the audit entry for n.
func (n notice) act() Act {
	return Act{Do: Action(n.Kind), Kind: KindLock, Name: n.Lock, Part: n.Entry, Before: n.Target, Reason: n.Why, By: n.Owner, At: n.At}
}

// applyAuditLog emits the entries of the audit log that have not been emitted yet. It reads the archive only if some of them
// have left the head. The archive's own events cannot replace that read, because a watch may report them after the head's.
func (h *historyBuilder) applyAuditLog(e driver.Entry) {
	head, _, err := readStored[actLog](e)
	if err != nil {
		return
	}
	if head.Total < h.actsEmitted { // the log was restored or removed
		h.actsEmitted = 0
	}
	logs, err := h.withArchive(h.streamCtx, head, h.actsEmitted)
	if err != nil {
		h.restartAfter(err)
		return
	}
	for _, act := range joinActs(logs, h.actsEmitted) {
		if act.Do == noticeBreak {
			h.applyBreak(act)
		}
		h.emit(Event{Type: EventAct, Act: act})
	}
	h.actsEmitted = head.Total
}

// applyBreak records an audited break as the outcome of its hold, because the notice may not have done so. A lease and a detached
// hold get no notice. A plain watch can miss it, and the holder can react to it before the break is audited.
func (h *historyBuilder) applyBreak(act Act) {
	hold := h.queues[driver.Queue{Space: driver.SpaceLock, Name: act.Name}].hold(act.Part)
	if hold != nil && act.After == "" {
		outcome := hold.ensureOutcome()
		outcome.end, outcome.by, outcome.reason = EndBroken, act.By, act.Reason
	}
	for i := range h.recent {
		if r := &h.recent[i]; r.ID == act.Part && r.Name == act.Name && r.End != EndBroken {
			r.End, r.By, r.Reason = EndBroken, act.By, act.Reason
			h.emit(Event{Type: EventHold, Hold: *r})
		}
	}
}
