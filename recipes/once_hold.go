package recipes

import "time"

// live reports whether the hold is still in force.
func (h *Hold) live() bool {
	h.entry.session.checkDeadline(time.Now())
	return h.ctx.Err() == nil
}

// detach ends the hold as Unlock does, but leaves its entry in the wait queue, and returns the entry for the caller to
// remove. It returns nil if the hold was already released.
func (h *Hold) detach() (kept *queueEntry) {
	h.releaseOnce.Do(func() {
		s := h.entry.session
		s.mu.Lock()
		if s.lost == nil {
			h.entry.hold, kept = nil, h.entry
		}
		s.mu.Unlock()
		if kept == nil {
			h.end(errReleaseCause, 0) // reports the loss
			return
		}
		h.cancel(errReleaseCause)
		h.traceEnd()
	})
	return kept
}
