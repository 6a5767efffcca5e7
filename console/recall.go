package console

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// An instant is what the history contains about an object at one point in time.
type instant struct {
	at      time.Time
	held    []recipes.HoldRecord // newest first
	maybe   []recipes.HoldRecord // holds that started or ended at an unknown time around at
	waiters int
	// retained reports that a hold which ended earlier is still in the history. Retention deletes the holds that ended first,
	// so it has not deleted any hold that included at.
	retained bool
}

// readInstant reads the holds that q's object had at the given time.
func readInstant(ctx context.Context, s record.Source, q record.Query, at time.Time) (instant, error) {
	in := instant{at: at}
	q.Since, q.Until, q.Limit = at, at, maxDrawn
	for h, err := range s.Holds(ctx, q) {
		if err != nil {
			return in, err
		}
		in.add(h.HoldRecord)
	}
	q.Since = time.Time{}
	for h, err := range s.Holds(ctx, q) {
		if in.retained = !h.Ended.IsZero() && !h.Ended.At.After(at); err != nil || in.retained {
			return in, err
		}
	}
	return in, nil
}

func (in *instant) add(h recipes.HoldRecord) {
	unsure := func(m recipes.Moment) bool { return !m.Exact() && m.After.Before(in.at) && m.At.After(in.at) }
	switch {
	case statejson.Begun(h).After(in.at), !h.Ended.IsZero() && !h.Ended.At.After(in.at):
	case !h.Granted.IsZero() && (unsure(h.Granted) || unsure(h.Ended)):
		in.maybe = append(in.maybe, h)
	case h.Granted.IsZero(), h.Granted.At.After(in.at):
		in.waiters++
	default:
		in.held = append(in.held, h)
	}
}

// describe reports who held the object, since when, and how the hold ended. It calls the object free only if the console
// observed the backend at that time.
func (in instant) describe(kind recipes.Kind, seen coverage, now time.Time) sentence {
	noun := "the object"
	if isLock(kind) {
		noun = "the lock"
	}
	s := sentence{}.say("At ").on(in.at)
	switch {
	case in.at.After(now):
		return sentence{}.on(in.at).say(" is in the future.")
	case len(in.held) > 0:
		h := in.held[len(in.held)-1]
		s = s.say(", %s was held by ", noun).process(ownerText(h.Owner)).say(", which acquired it ")
		if h.Granted.Exact() {
			s = s.say("at ")
		} else {
			s = s.say("no later than ")
		}
		if s = s.on(h.Granted.At).say(". ").ending(h).say("."); len(in.held) > 1 {
			s = s.say(" %s also held it.", plural(len(in.held)-1, "other process", "other processes"))
		}
	case len(in.maybe) > 0:
		s = s.say(", %s may have been held by ", noun).process(ownerText(in.maybe[len(in.maybe)-1].Owner)).
			say(". The exact start or end of that hold was not observed.")
	case !seen.includes(in.at):
		s = s.say(", %s may or may not have been held. No hold is recorded, but this console process was not observing the backend then.", noun)
	default:
		if s = s.say(", %s was free", noun); !in.retained {
			s = s.say(", unless the history for that time has been deleted by a retention limit")
		}
		if s = s.say("."); !seen.exact {
			s = s.say(" %s", shortHolds)
		}
	}
	if in.waiters > 0 {
		s = s.say(" %s waiting.", plural(in.waiters, "process was", "processes were"))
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
