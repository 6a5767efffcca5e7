package ui

import (
	"time"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// describeInstant reports who held the object, since when, and how the hold ended. It calls the object free only if a
// console recorded the backend at that time.
func describeInstant(in *history.Instant, kind recipes.Kind, coverage history.Coverage, now time.Time) sentence {
	noun := "the object"
	if live.IsLock(kind) {
		noun = "the lock"
	}
	s := sentence{}.text("At ").on(in.At)
	switch {
	case in.At.After(now):
		return sentence{}.on(in.At).text(" is in the future.")
	case len(in.Held) > 0:
		h, others := in.Held[len(in.Held)-1], map[recipes.Owner]bool{}
		for _, other := range in.Held { // a job's run and its scheduler are two holds of one process
			if other.Owner != h.Owner {
				others[other.Owner] = true
			}
		}
		s = s.text(", %s was held by ", noun).process(newOwnerView(h.Owner)).text(", which acquired it ")
		if h.Granted.Exact() {
			s = s.text("at ")
		} else {
			s = s.text("no later than ")
		}
		s = s.on(h.Granted.At).text(". ").ending(h).text(".")
		if len(others) > 0 {
			s = s.text(" %s also held it.", human.Plural(len(others), "other process", "other processes"))
		}
	case len(in.Maybe) > 0:
		s = s.text(", %s may have been held by ", noun).process(newOwnerView(in.Maybe[len(in.Maybe)-1].Owner)).
			text(". The exact start or end of that hold was not observed.")
	case !coverage.Includes(in.At):
		s = s.text(", %s may or may not have been held. No hold is recorded, but the history of that time is incomplete.", noun)
	default:
		s = s.text(", %s was free", noun)
		if !in.Retained {
			s = s.text(", unless the history for that time has been deleted by a retention limit")
		}
		s = s.text(".")
		if !coverage.Exact {
			s = s.text(" %s", shortHolds)
		}
	}
	if in.Waiters > 0 {
		s = s.text(" %s waiting.", human.Plural(in.Waiters, "process was", "processes were"))
	}
	return s
}

// shortHolds is the caveat for stores that are polled, or whose watches skip changes.
const shortHolds = "On this store, the console can miss short holds."

// ending describes how and when a hold ended.
func (s sentence) ending(h recipes.HoldRecord) sentence {
	at := " at "
	if !h.Ended.Exact() {
		at = " no later than "
	}
	switch {
	case h.Ended.IsZero():
		return s.text("The hold has not ended")
	case h.End == recipes.EndBroken:
		s = s.text("The lock was broken")
		if h.By != (recipes.Owner{}) {
			s = s.text(" by ").person(h.By)
		}
		return s.text("%s", at).on(h.Ended.At).reason(h.Reason)
	case h.End == recipes.EndUnknown:
		return s.text("The hold ended%s", at).on(h.Ended.At)
	}
	return s.text("The hold ended%s", at).on(h.Ended.At).text(" (").quote(human.HoldOutcome(h)).text(")")
}
