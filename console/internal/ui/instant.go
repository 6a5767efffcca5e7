package ui

import (
	"time"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

// describeInstant reports who held the object, since when, and how the hold ended. It calls the object free only if the console
// observed the backend at that time.
func describeInstant(in *history.Instant, kind recipes.Kind, seen history.Coverage, now time.Time) sentence {
	noun := "the object"
	if live.IsLock(kind) {
		noun = "the lock"
	}
	s := sentence{}.say("At ").on(in.At)
	switch {
	case in.At.After(now):
		return sentence{}.on(in.At).say(" is in the future.")
	case len(in.Held) > 0:
		h := in.Held[len(in.Held)-1]
		s = s.say(", %s was held by ", noun).process(ownerText(h.Owner)).say(", which acquired it ")
		if h.Granted.Exact() {
			s = s.say("at ")
		} else {
			s = s.say("no later than ")
		}
		if s = s.on(h.Granted.At).say(". ").ending(h).say("."); len(in.Held) > 1 {
			s = s.say(" %s also held it.", human.Plural(len(in.Held)-1, "other process", "other processes"))
		}
	case len(in.Maybe) > 0:
		s = s.say(", %s may have been held by ", noun).process(ownerText(in.Maybe[len(in.Maybe)-1].Owner)).
			say(". The exact start or end of that hold was not observed.")
	case !seen.Includes(in.At):
		s = s.say(", %s may or may not have been held. No hold is recorded, but this console process was not observing the backend then.", noun)
	default:
		if s = s.say(", %s was free", noun); !in.Retained {
			s = s.say(", unless the history for that time has been deleted by a retention limit")
		}
		if s = s.say("."); !seen.Exact {
			s = s.say(" %s", shortHolds)
		}
	}
	if in.Waiters > 0 {
		s = s.say(" %s waiting.", human.Plural(in.Waiters, "process was", "processes were"))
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
		return s.say("The hold has not ended")
	case h.End == recipes.EndBroken:
		if s = s.say("The lock was broken"); h.By != (recipes.Owner{}) {
			s = s.say(" by ").person(h.By)
		}
		if s = s.say("%s", at).on(h.Ended.At); h.Reason != "" {
			s = s.say(" (reason: ").quote(h.Reason).say(")")
		}
		return s
	case h.End == recipes.EndUnknown:
		return s.say("The hold ended%s", at).on(h.Ended.At)
	}
	return s.say("The hold ended%s", at).on(h.Ended.At).say(" (").quote(statejson.Ending(h)).say(")")
}
