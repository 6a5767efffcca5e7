package output

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// Why is what "lockctl why" has found out about a name.
type Why struct {
	recipes.Explanation
	Silent    []recipes.Entry  // the holders that did not respond to a probe
	Unknown   []recipes.Entry  // the holders that could not be probed
	Unstarted *recipes.Entry   // the entry whose turn has come, but whose owner has not started; or nil
	Others    []recipes.Object // the queue, barrier and latch of the same name
	Queued    bool             // the store shows waiters
}

// A cause is one finding of "lockctl why".
type cause struct {
	Cause  string           `json:"cause"`           // the [type of cause](docs/reference/cli/waiting.md#why)
	Blocks bool             `json:"blocks"`          // true if this cause blocks a request
	Text   string           `json:"text"`            // a human-readable description
	Owner  *recipes.Owner   `json:"owner,omitempty"` // the process responsible, such as the holder
	Until  time.Time        `json:"until,omitzero"`  // when the freeze or pause expires
	Waits  []nestedWaitJSON `json:"waits,omitempty"` // the nested waits, for "nested" and "deadlock"
}

type nestedWaitJSON struct {
	Owner    recipes.Owner `json:"owner"`     // the process that holds one lock and waits for another
	Holds    string        `json:"holds"`     // the name of the lock that the process holds
	WaitsFor string        `json:"waits_for"` // the name of the lock that the process waits for
	Since    time.Time     `json:"since"`     // when the wait began
}

// whyJSON is the output of "lockctl why -o json".
type whyJSON struct {
	Header
	Blocked    bool    `json:"blocked"`               // true if any of the causes blocks a request
	Causes     []cause `json:"causes"`                // the findings, the most fundamental first
	EstimateMS int64   `json:"estimate_ms,omitempty"` // the estimated wait of a new request, in milliseconds
}

// WriteWhy writes the findings about a name in the selected format, the most fundamental first.
func WriteWhy(env *cmdutil.Env, header Header, w Why) error {
	now := time.Now()
	causes := slices.Concat(w.deadlockCauses(), w.freezeCauses(now), w.unstartedCauses(), w.holderCauses(now), w.jobCauses(now),
		w.waiterCauses(now), w.otherCauses(now))
	blocked := slices.ContainsFunc(causes, func(c cause) bool { return c.Blocks })
	if env.JSON() {
		return WriteJSON(env, whyJSON{header, blocked, append([]cause{}, causes...), w.Estimate.Milliseconds()})
	}
	lines := []string{header.Name + " is not blocked"}
	if blocked {
		lines[0] = header.Name + " is blocked"
	}
	for _, c := range causes {
		lines = append(lines, fmt.Sprintf("  %-12s  %s", c.Cause, c.Text))
		for _, wait := range c.Waits {
			lines = append(lines, fmt.Sprintf("  %-12s    %s holds %q and has waited %s for %q", "", wait.Owner, wait.Holds, roughly(now.Sub(wait.Since)), wait.WaitsFor))
		}
	}
	if w.Estimate > 0 && len(w.Silent) == 0 && w.Unstarted == nil {
		lines = append(lines, fmt.Sprintf("  %-12s  a new request would wait about %s", "estimate", roughly(w.Estimate)))
	}
	for i, line := range lines {
		lines[i] = termtext.Escape(line)
	}
	_, err := fmt.Fprintln(env.Stdout, strings.Join(lines, "\n"))
	return err
}

func (w Why) deadlockCauses() []cause {
	c, waits := cause{Cause: "nested", Text: "the holder is waiting for another lock:"}, w.HolderWaits
	if d := w.Deadlock; d != nil {
		c = cause{Cause: "deadlock", Blocks: true, Text: "these processes wait for each other; stop one, or break one of their locks:"}
		waits = slices.Clone(d.Waits)
		if !slices.ContainsFunc(waits, func(wait recipes.NestedWait) bool { return wait.Name == w.Lock.Name }) {
			c.Text = "the holder is stuck behind processes that wait for each other; stop one, or break one of their locks:"
		}
	}
	if len(waits) == 0 {
		return nil
	}
	for _, wait := range waits {
		c.Waits = append(c.Waits, nestedWaitJSON{wait.Waiter, wait.Holds, wait.Name, wait.Since})
	}
	return []cause{c}
}

func (w Why) freezeCauses(now time.Time) (causes []cause) {
	for _, f := range w.Freezes {
		text := strings.TrimPrefix(lockFreezeText(f, w.Lock, now), "frozen ")
		c := cause{Cause: "frozen", Blocks: true, Text: text, Owner: &f.By, Until: f.Until}
		if len(w.Others) > 0 && w.Lock.Gone() {
			c.Cause, c.Blocks = "not-frozen", false
			c.Text = fmt.Sprintf("the freeze of %q stops only locks and jobs, not this %s", f.Target, w.Others[0].Kind)
			if w.Others[0].Kind == recipes.KindQueue {
				c.Text += `; to stop its workers, use "lockctl queue pause"`
			}
		}
		causes = append(causes, c)
	}
	return causes
}

func (w Why) unstartedCauses() []cause {
	e := w.Unstarted
	if e == nil {
		return nil
	}
	return []cause{{Cause: "not-started", Blocks: true, Owner: &e.Owner, Text: e.Owner.String() +
		" has reached the front of the wait queue, but has not started"}}
}

func (w Why) holderCauses(now time.Time) (causes []cause) {
	lock := w.Lock
	if lock.Holding == 0 {
		return nil
	}
	for _, e := range w.Silent {
		causes = append(causes, cause{Cause: "unresponsive", Blocks: true, Owner: &e.Owner, Text: w.silentText(e)})
	}
	if w.Unstarted != nil && lock.Holding == 1 {
		return causes
	}
	held := cause{Cause: "held", Blocks: true, Text: strings.TrimPrefix(heldText(lock, now), "held ")}
	if first := lock.Entries[0]; first.Kind != "" {
		held.Owner = &first.Owner
		if first.Owner.Link != "" {
			held.Text += "; see " + first.Owner.Link
		}
	}
	if s, ok := lock.State.(recipes.SemaphoreState); ok && lock.PermitsHeld() > 0 {
		held.Text = fmt.Sprintf("%d of %d permits are held %s", lock.PermitsHeld(), s.Limit, held.Text)
		held.Blocks = lock.PermitsHeld() >= s.Limit
		if held.Blocks {
			held.Cause = "full"
		}
	}
	if lock.Entries[0].Shared {
		held.Text += "; this blocks exclusive requests"
	}
	if len(w.Unknown) > 0 {
		held.Text += "; whether " + Owners(w.Unknown[:1]) + " is still renewing is unknown"
	}
	return append(causes, held)
}

// silentText describes a holder that did not answer a probe. It may still be renewing, through a server that sends no notifications.
func (w Why) silentText(e recipes.Entry) string {
	text := e.Owner.String() + " did not answer a probe: if it is paused, disconnected or dead, it loses the lock when its TTL expires"
	i := slices.IndexFunc(w.Lock.Holders(), func(holder recipes.Entry) bool { return holder.ID == e.ID })
	recordedWait := i >= 0 && i < len(w.Lock.HoldingSince) && w.Lock.HoldingSince[i].After(e.Since)
	if _, leads := election.LeaderOf(w.Lock); leads || recordedWait {
		return text
	}
	return text + "; if it keeps the lock, it may never have learned of its turn"
}

func (w Why) jobCauses(now time.Time) (causes []cause) {
	if w.Lock.Kind != recipes.KindJob {
		return nil
	}
	s, err := job.StateOf(w.Lock)
	if err != nil {
		return []cause{{Cause: "job", Blocks: true, Text: err.Error()}}
	}
	if p := s.Pause; p != nil {
		text := withReason("by "+Operator(p.By)+" "+UntilText(p.Until, now, "it is resumed"), p.Reason)
		ignored := s.Holder != nil && s.Holder.Kind == recipes.KindJob && s.Holder.IsLegacy()
		if ignored {
			text += "; the holder is an older version, which ignores the pause"
		}
		causes = append(causes, cause{Cause: "paused", Blocks: !ignored, Text: text, Owner: &p.By, Until: p.Until})
	}
	c := cause{Cause: "job"}
	switch {
	case s.Holder == nil:
		c.Text = "no process is running the job, so its ticks are missed"
	case s.Running:
		c.Text = fmt.Sprintf("tick %s has been running for %s", Time(s.Current.Tick), roughly(now.Sub(s.Current.Started)))
	case s.RunningManually():
		c.Text = "a manual run has been running for " + roughly(now.Sub(s.Manual.Started))
	default:
		c.Cause = "idle-job"
		c.Text = fmt.Sprintf(`the job is idle, but keeps its lock between runs (next tick: %s); "lockctl ask" passes the lock to the next waiter`,
			timeOr(s.Next, "none"))
	}
	return append(causes, c)
}

func (w Why) waiterCauses(now time.Time) []cause {
	waiters := w.Lock.Waiters()
	switch {
	case !w.Queued && w.Lock.Holding > 0:
		return []cause{{Cause: "waiters", Text: "unknown, as are deadlocks, because this backend has no wait queues"}}
	case len(waiters) == 0:
		return nil
	}
	text := fmt.Sprintf("%s, first %s", human.Count(len(waiters), "waiter"), Owners(waiters[:1]))
	if since := waiters[0].Since; !since.IsZero() {
		text += ", for " + roughly(now.Sub(since))
	}
	return []cause{{Cause: "waiters", Blocks: waiters[0].Frozen() == nil, Text: text}}
}

// otherCauses describes the objects of the same name that are not locks.
func (w Why) otherCauses(now time.Time) (causes []cause) {
	for _, o := range w.Others {
		switch s := o.State.(type) {
		case recipes.QueueState:
			if p := s.Pause; s.Paused(now) {
				text := withReason("the work queue is paused by "+Operator(p.By)+" "+UntilText(p.Until, now, "it is resumed"), p.Reason)
				causes = append(causes, cause{Cause: "paused", Blocks: true, Text: text, Owner: &p.By, Until: p.Until})
			}
		case recipes.BarrierState:
			text := "set by " + Operator(s.By) + `; it blocks only "lockctl barrier wait", and "lockctl freeze" blocks locks`
			causes = append(causes, cause{Cause: "barrier", Blocks: true, Text: text, Owner: &s.By})
		case recipes.LatchState:
			if s.Left > 0 {
				causes = append(causes, cause{Cause: "latch", Blocks: true, Text: o.Summary(now)})
			}
		}
	}
	return causes
}
