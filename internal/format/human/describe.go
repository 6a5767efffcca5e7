package human

import (
	"strings"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// The functions in this file return text from other processes unescaped.

// Summary describes the state of an object in one line.
func Summary(o recipes.Object, now time.Time) string {
	switch {
	case o.Kind == recipes.KindElection:
		return election.Summary(o)
	case o.Kind == recipes.KindJob:
		return job.Summary(o)
	case o.Kind == recipes.KindLimiter && !o.Gone():
		return ratelimit.Summary(o)
	}
	return o.Summary(now)
}

// HoldStart describes when a hold was granted or, if it was not, when its wait started. moment formats a time.
func HoldStart(h recipes.HoldRecord, moment func(time.Time) string) string {
	switch {
	case h.Granted.IsZero():
		return moment(h.Since)
	case h.Granted.Exact():
		return moment(h.Granted.At)
	case h.Granted.After.Unix() <= 0: // there is no lower bound
		return "by " + moment(h.Granted.At)
	}
	return "after " + moment(h.Granted.After)
}

// HoldOutcome describes how a hold or wait ended, including who broke it and why, or its state if it has not ended.
func HoldOutcome(h recipes.HoldRecord) string {
	waiting := h.Granted.IsZero()
	switch {
	case h.End == recipes.EndSession && strings.HasPrefix(h.Reason, recipes.ReasonDetached):
		return "expired"
	case h.Ended.IsZero() && waiting:
		return "still waiting"
	case h.Ended.IsZero():
		return "still held"
	case h.End == recipes.EndBroken:
		text := "broken"
		// On a lease store, an entry's ID is its session ID. Such an entry is a holder even if its grant was not observed.
		if waiting && h.ID != h.Session {
			text = "removed from the wait queue"
		}
		if h.By != (recipes.Owner{}) {
			text += " by " + h.By.String()
		}
		if h.Reason != "" {
			text += ": " + h.Reason
		}
		return text
	case h.Withdrew():
		return h.Reason
	case waiting && (h.End == recipes.EndReleased || h.End == recipes.EndSession): // a process that stops waiting may also close its session
		return "wait abandoned"
	case h.End == recipes.EndSession && h.Reason == recipes.ReasonUnconfirmed:
		return "session ended, probably while waiting"
	case h.End == recipes.EndSession:
		return "session ended"
	case h.End == recipes.EndFailed && h.Kind != recipes.KindJob && h.Reason != "":
		return "failed: " + h.Reason
	case h.End == recipes.EndDead:
		return "dead letter"
	}
	return string(h.End)
}

// Change describes what an action changed, such as "5 → 8".
func Change(a recipes.Act) string {
	switch {
	case a.Do == recipes.ActGap && a.After == "1":
		return "1 entry is missing"
	case a.Do == recipes.ActGap:
		return "up to " + a.After + " entries are missing" // a history database can have some of them
	case a.Do == recipes.ActBreak && a.Before == "" && a.After == "": // older versions do not record which
		return "lock broken or waiter removed"
	case a.Do == recipes.ActBreak && a.After == "" && strings.HasPrefix(a.Before, string(recipes.RoleHolder)): // it may not be gone yet
		return "broke the hold of" + strings.TrimPrefix(a.Before, string(recipes.RoleHolder))
	case a.Do == recipes.ActBreak && a.After == "":
		return "removed " + a.Before
	case a.Do == recipes.ActAsk && a.Before != "":
		return "asked " + a.Before
	case a.Before == "", a.Do == recipes.ActAcknowledge: // its Before identifies the problem for consoles
		return a.After
	case a.After == "":
		return "was " + a.Before
	}
	return a.Before + " → " + a.After
}
