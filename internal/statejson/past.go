package statejson

import (
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// What the command and the console say to people of holds and acts that are over.

// Begun is the first that is known of a hold.
func Begun(h recipes.HoldRecord) time.Time {
	for _, t := range []time.Time{h.Since, h.Granted.After, h.Granted.At, h.Ended.After} {
		if !t.IsZero() {
			return t
		}
	}
	return h.Ended.At
}

// HoldState is the state of a hold in a word.
func HoldState(h recipes.HoldRecord) string {
	switch {
	case !h.Ended.IsZero():
		return HoldEnded
	case !h.Granted.IsZero():
		return HoldHeld
	}
	return HoldWaiting
}

// When says for people when somebody got something; or has begun to wait for it, who has not got it.
func When(h recipes.HoldRecord, moment func(time.Time) string) string {
	switch {
	case h.Granted.IsZero():
		return moment(h.Since)
	case h.Granted.Exact():
		return moment(h.Granted.At)
	case h.Granted.After.Unix() <= 0: // nobody knows after what
		return "by " + moment(h.Granted.At)
	}
	return "after " + moment(h.Granted.After)
}

// Ending says for people how a hold has ended, and if another has ended it by whom and why; or how it is. It has texts of
// other processes as they wrote them.
func Ending(h recipes.HoldRecord) string {
	waiting := h.Granted.IsZero()
	switch {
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
	case waiting && (h.End == recipes.EndReleased || h.End == recipes.EndSession): // a program that gives up can end both at once
		return "wait abandoned"
	case h.End == recipes.EndSession:
		return "session ended"
	case h.End == recipes.EndDead:
		return "dead letter"
	}
	return string(h.End)
}

// A Span is how long something has lasted: no less than Least and no more than Most, which are the same if that is
// known exactly.
type Span struct {
	Least, Most time.Duration
	Known       bool // or nothing is known
}

// Exact reports whether it is known exactly.
func (s Span) Exact() bool { return s.Known && s.Least == s.Most }

func (s Span) seconds() (exact, least, most Seconds) {
	switch {
	case s.Exact():
		exact = Seconds{s.Least, true}
	case s.Known:
		least, most = Seconds{s.Least, true}, Seconds{s.Most, true}
	}
	return exact, least, most
}

// AsOf is a hold as if it had ended by now: Waited and Held then tell for how long it lasts already.
func AsOf(now time.Time, h recipes.HoldRecord) recipes.HoldRecord {
	if h.Ended.IsZero() {
		h.Ended.At = now
	}
	return h
}

// Waited is how long one has waited who does not wait any more.
func Waited(h recipes.HoldRecord) Span {
	until := h.Granted
	if until.IsZero() {
		until = h.Ended
	}
	return Between(recipes.Moment{At: h.Since}, until)
}

// Held is how long one has held something who does not hold it any more.
func Held(h recipes.HoldRecord) Span { return Between(h.Granted, h.Ended) }

// Between is the time between two moments. It is not negative, though they can be by different clocks.
func Between(from, to recipes.Moment) Span {
	if from.IsZero() || to.IsZero() {
		return Span{}
	}
	first, last := from.At, to.At
	if !from.Exact() {
		first = from.After
	}
	least := to.At
	if !to.Exact() {
		least = to.After
	}
	return Span{max(least.Sub(from.At), 0), max(last.Sub(first), 0), true}
}

// Change describes what an action changed, such as "5 → 8". The result contains unescaped text from another process.
func Change(a recipes.Act) string {
	switch {
	case a.Do == recipes.ActBreak && a.Before == "" && a.After == "": // the audit entry does not record which
		return "lock broken or waiter removed"
	case a.Before == "", a.Do == recipes.ActAcknowledge: // whose Before identifies the problem for consoles
		return a.After
	case a.After == "":
		return "was " + a.Before
	}
	return a.Before + " → " + a.After
}
