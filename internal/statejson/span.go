package statejson

import (
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// Earliest returns the earliest known time of a hold.
func Earliest(h recipes.HoldRecord) time.Time {
	for _, t := range []time.Time{h.Since, h.Granted.After, h.Granted.At, h.Ended.After} {
		if !t.IsZero() {
			return t
		}
	}
	return h.Ended.At
}

// HoldState returns HoldWaiting, HoldHeld or HoldEnded.
func HoldState(h recipes.HoldRecord) string {
	switch {
	case !h.Ended.IsZero():
		return HoldEnded
	case !h.Granted.IsZero():
		return HoldHeld
	}
	return HoldWaiting
}

// A Span is a duration that is known to be between Least and Most, which are equal if it is known exactly.
type Span struct {
	Least, Most time.Duration
	Known       bool // if false, the bounds are meaningless
}

// Exact reports whether the duration is known exactly.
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

// AsOf returns h as if it had ended by now, so that Waited and Held include a wait or hold that is in progress.
func AsOf(now time.Time, h recipes.HoldRecord) recipes.HoldRecord {
	if h.Ended.IsZero() {
		h.Ended.At = now
	}
	return h
}

// Waited returns the duration of a completed wait.
func Waited(h recipes.HoldRecord) Span {
	until := h.Granted
	if until.IsZero() {
		until = h.Ended
	}
	return Between(recipes.Moment{At: h.Since}, until)
}

// Held returns the duration of a completed hold.
func Held(h recipes.HoldRecord) Span { return Between(h.Granted, h.Ended) }

// Between returns the time between two moments. It is never negative, although they may come from different clocks.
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
