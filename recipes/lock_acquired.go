package recipes

import (
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An entry is written when its owner starts to wait, and a store with wait queues does not record when the entry
// reaches the front. An owner that had to wait therefore adds the time of acquisition to its entry, so that observers
// can distinguish holding from waiting.

const (
	// minRecordedWait is the shortest wait after which an owner records the time of acquisition. After a shorter wait,
	// the time at which the owner joined is accurate enough.
	minRecordedWait = time.Second
	// recordDelay is how long a hold must last before its time of acquisition is worth a write. It keeps the write out
	// of rapid handoffs in a long wait queue.
	recordDelay = 100 * time.Millisecond
)

// acquiredAfterWait returns the time of acquisition to record in the entry, or the zero time if none is needed. The
// entry must have been granted.
func (qe *queueEntry) acquiredAfterWait() time.Time {
	if qe.joined.IsZero() || qe.firstGranted.Sub(qe.joined) < minRecordedWait {
		return time.Time{}
	}
	return qe.firstGranted.UTC()
}

// recordAcquired writes the time of acquisition in the background, if the entry needs it. Every other update of the
// entry includes that time too, so a holder that publishes a value right away needs no additional write.
func (h *Hold) recordAcquired() {
	if h.lock.queue.Space != driver.SpaceLock || h.entry.acquiredAfterWait().IsZero() {
		return
	}
	h.lock.client.spawn(func() { // exits when the store confirms or the hold ends
		if retry.Sleep(h.ctx, recordDelay) == nil {
			_ = h.updateMeta(h.ctx, "record the acquisition of lock", nil) // locking does not depend on it
		}
	})
}

// encodeAttempt is like encode, for a request that acquires a lease at the given time if it succeeds.
func (t metaTemplate) encodeAttempt(since, now time.Time) []byte {
	data := t.encode(since)
	if now.Sub(since) < minRecordedWait {
		return data
	}
	return appendRawField(data, "acquired", append(now.UTC().AppendFormat([]byte(`"`), time.RFC3339Nano), '"'))
}

// acquiredTime returns when the owner of e acquired the lock, assuming that it holds the lock. It returns the zero
// time if that is unknown. meta is zero for another program's entry.
func acquiredTime(e driver.Entry, meta entryMeta) time.Time {
	switch {
	case !meta.Acquired.IsZero():
		return strictjson.RepairTime(meta.Acquired)
	case meta.Timed:
		return strictjson.RepairTime(meta.Since)
	case e.Revision == 0: // a lease, which is created by acquiring it
		return e.Created
	}
	return time.Time{}
}
