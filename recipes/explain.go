package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// maxExplainedWaits limits Explanation.HolderWaits.
const maxExplainedWaits = 20

// An Explanation lists what would block a new request for a lock. Other processes wrote its contents; treat
// them as untrusted.
type Explanation struct {
	// Lock is the state of the lock, with the limit of a semaphore or the state of a job. Its waiters include
	// those that wait for a freeze to end.
	Lock Object
	// Freezes lists the active freezes that cover the lock.
	Freezes []Freeze
	// HolderWaits lists what the holders are waiting for in turn, and what the holders of those locks are
	// waiting for. It has at most 20 elements, the nearest first.
	HolderWaits []NestedWait
	// Deadlock is a deadlock that keeps a holder from releasing the lock, or nil.
	Deadlock *Deadlock
	// Estimate is how long a new waiter can expect to wait, or 0 if that is unknown. See [Client.NoteHoldTime].
	Estimate time.Duration
}

// Explain returns what blocks the named lock, of any kind. To find out whether a holder is still alive, use
// [Client.Probe].
//
// Explain costs about eight reads, plus those of [Client.Deadlocks]. It does not need a session, and returns
// the errors of [Client.Objects]. It reports malformed freezes to [Trace].Warned.
func (c *Client) Explain(ctx context.Context, name string) (Explanation, error) {
	if err := validateName(name); err != nil {
		return Explanation{}, err
	}
	x := Explanation{Lock: Object{Kind: KindLock, Name: name}}
	locks, err := c.Objects(ctx, Filter{Kinds: []Kind{KindLock}, Name: name})
	if err != nil {
		return x, err
	}
	if len(locks) > 0 {
		x.Lock = locks[0]
	}
	freezes, err := c.Freezes(ctx)
	if errors.Is(err, ErrConflict) {
		c.warn(ctx, slog.LevelError, "cannot read freezes", err)
	} else if err != nil {
		return x, err
	}
	x.Freezes = slices.DeleteFunc(freezes, func(f Freeze) bool { return !f.CoversObject(x.Lock) })
	graph, err := c.readWaitGraph(ctx)
	if err != nil {
		return x, fmt.Errorf("find deadlocks: %w", err)
	}
	x.Deadlock = graph.deadlockBlocking(x.Lock)
	graph.walk(x.Lock, func(w *graphWait, holds string) bool {
		var holder Owner
		if w.lock.Holding > 0 {
			holder = w.lock.Entries[0].Owner
		}
		x.HolderWaits = append(x.HolderWaits, w.describe(holds, holder))
		return len(x.HolderWaits) < maxExplainedWaits
	})
	limit, isSemaphore := x.Lock.State.(SemaphoreState)
	if len(x.Freezes) == 0 && x.Deadlock == nil && (!isSemaphore || x.Lock.PermitsHeld() >= limit.Limit) {
		samples, _ := c.holdTimes(ctx, name) // without them, there is no estimate
		x.Estimate = estimateWait(x.Lock, len(x.Lock.Waiters()), samples, time.Now())
	}
	return x, nil
}

// PermitsHeld returns the number of permits that the holders of a semaphore hold.
func (o Object) PermitsHeld() (permits int) {
	for _, e := range o.Holders() {
		permits += e.Permits
	}
	return permits
}
