package ratelimit

import (
	"cmp"
	"math"
	"slices"
)

// maxLog is the number of entries that a sliding window's log keeps. Beyond it, neighboring entries are merged.
const maxLog = 256

// A spend is an entry of the log: a logical time and a number of tokens. It is an array to keep the record small.
type spend [2]int64

func (e spend) at() int64     { return e[0] }
func (e spend) tokens() int64 { return e[1] }

// logged returns the number of tokens in the window.
func (s *record) logged() int64 {
	var n int64
	for _, e := range s.Log {
		n += e.tokens()
	}
	return n
}

// log records that n tokens were spent no later than the logical time at.
func (s *record) log(n, at int64) {
	at = max(at, 0)
	i, found := slices.BinarySearchFunc(s.Log, at, func(e spend, at int64) int { return cmp.Compare(e.at(), at) })
	if found {
		s.Log[i][1] += n
		return
	}
	s.Log = slices.Insert(s.Log, i, spend{at, n})
	for len(s.Log) > maxLog {
		s.mergeLog()
	}
}

// mergeLog moves one entry's tokens to the next entry, choosing the one that delays the fewest tokens the least.
// Tokens only ever move later, so the window is never exceeded.
func (s *record) mergeLog() {
	best, least := 0, math.Inf(1)
	for i, e := range s.Log[:len(s.Log)-1] {
		if delay := float64(e.tokens()) * float64(s.Log[i+1].at()-e.at()); delay < least {
			best, least = i, delay
		}
	}
	s.Log[best+1][1] += s.Log[best].tokens()
	s.Log = slices.Delete(s.Log, best, best+1)
}

// trimLog drops the entries that have left the window.
func (s *record) trimLog() {
	s.Log = slices.DeleteFunc(s.Log, func(e spend) bool { return e.at() <= s.T-int64(s.Rate.Per) })
}

// slotsPerWindow is the resolution of the windows of older releases.
const slotsPerWindow = 16

// A slot counts the tokens spent in one sixteenth of a window.
type slot struct {
	At    int64 `json:"at"` // logical time divided by the length of a slot
	Spent int64 `json:"spent"`
}

func (s *record) slotLength() int64 { return max(int64(s.Rate.Per)/slotsPerWindow, 1) }

// summarize updates the slots from the log.
func (s *record) summarize() {
	var slots []slot
	for _, e := range s.Log {
		at := max(e.at()-1, 0) / s.slotLength() // the inverse of restoreLog
		last := len(slots) - 1
		if last < 0 || slots[last].At < at && len(slots) < 2*slotsPerWindow { // older releases may add slots
			slots = append(slots, slot{at, e.tokens()})
		} else {
			slots[last] = slot{at, slots[last].Spent + e.tokens()}
		}
	}
	s.Slots = slots
}

// restoreLog rebuilds the log that an older release dropped. Tokens count as spent at the end of their slot.
func (s *record) restoreLog() {
	for _, slot := range s.Slots {
		s.log(slot.Spent, (slot.At+1)*s.slotLength())
	}
}
