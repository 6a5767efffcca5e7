package recipes

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"
	"unicode/utf8"
)

// A State is the persistent data of an [Object], as opposed to its entries.
type State interface {
	// summary implements Object.Summary.
	summary(o Object, now time.Time) string
}

// Written identifies the last write to a stored value.
type Written struct {
	Version uint64    // increases with every write
	By      Owner     // the writer
	At      time.Time // the time of the write, by the writer's clock
}

func (w Written) written() Written { return w }

// WrittenOf returns the last write to s. ok is false if s is nil or has no single writer, as with a
// [QueueState].
func WrittenOf(s State) (w Written, ok bool) {
	if one, ok := s.(interface{ written() Written }); ok {
		return one.written(), true
	}
	return Written{}, false
}

// SemaphoreState is the stored state of a semaphore.
type SemaphoreState struct {
	Written
	Limit int // the maximum number of permits that can be held at once
}

// JobState is the stored state of a job. Decode it with job.StateOf.
type JobState struct {
	Written
	Record  json.RawMessage
	Control json.RawMessage // the job's pause and its request for a manual run, or nil
}

// LimiterState is the stored state of a rate limiter. Decode it with ratelimit.StateOf.
type LimiterState struct {
	Written
	Record  json.RawMessage
	Refused json.RawMessage // the most frequently rejected keys, or nil if unknown
}

// RegisterState is the value of a register or counter. It also represents the stored state of any other kind
// of object if that state cannot be decoded.
type RegisterState struct {
	Written
	Value json.RawMessage // nil if the value is hidden or not in the register format
	// Hidden reports that the value was redacted. For example, the console hides values from users who lack
	// permission to see them.
	Hidden bool
}

// LatchState is the stored state of a latch.
type LatchState struct {
	Written
	Count int // the initial count
	Left  int // the remaining count; 0 if the latch is open
}

// BarrierState is the stored state of a barrier. It exists only while the barrier is set, and Written
// identifies the owner that set it.
type BarrierState struct{ Written }

// DoubleBarrierState describes the latest round of a double barrier.
type DoubleBarrierState struct {
	Written
	Count int    // the number of members per round
	Round uint64 // the round number; 0 before the first round
}

// OnceState is the stored state of a [Once].
type OnceState struct {
	Written
	// Keys lists the results that v0.2.0 or earlier retained by count, oldest first, until a client imports them.
	Keys []string
	// Retention and MaxKeys are the [OnceOptions] of a recent client. They are 0 if unknown.
	Retention time.Duration
	MaxKeys   int
	// Results is about how many results are stored, by a recent count. It is 0 if unknown, as it is below 1% of MaxKeys.
	Results int
	// LastFull is when a new key last found the Once at its limit, by that client's clock, or zero.
	LastFull time.Time
}

// QueueState is the stored state of a queue. Items are in the order in which they would be delivered if all
// were due, followed by the dead letters.
type QueueState struct {
	Items []*ItemInfo
	Pause *QueuePause // nil if the queue is not paused; see Paused
	// Omitted counts the items in each state that Items lacks because of Filter.SummarizeAbove. It is nil if Items is complete.
	// Otherwise, Items has the oldest ready item, and up to 200 ready, 200 delayed, 1,000 taken and 1,000 dead items.
	Omitted map[ItemState]int
}

// Total returns the number of items, including dead letters and omitted items.
func (s QueueState) Total() int {
	n := len(s.Items)
	for _, omitted := range s.Omitted {
		n += omitted
	}
	return n
}

// Paused reports whether the queue is paused at time now, taking the expiry of a timed pause into account.
func (s QueueState) Paused(now time.Time) bool { return s.Pause != nil && !s.Pause.expired(now) }

// An ItemInfo describes a queue item without its value. Its contents were written by other processes.
type ItemInfo struct {
	ID       string
	Priority int
	Attempts int       // the number of deliveries so far
	By       Owner     // the producer
	At       time.Time // when the item was put, by the producer's clock
	Due      time.Time // the earliest delivery time; zero if there is no delay
	// Worker is the worker that has claimed the item, or nil.
	Worker *Owner
	// Follows reports that Worker is still processing an earlier value that this item replaced. This item is
	// delivered afterward. See PutOptions.Replace.
	Follows bool
	// Dead is the reason that the item became a dead letter, or "" if it is not one.
	Dead string
	// LastError summarizes the most recent [Failure]: its Error, followed by the last line of its Output.
	LastError string

	maxItems int    // the producer's limit; 0 if unknown
	first    uint64 // orders items of the same priority
	claim    string // the ID of Worker's claim
	after    string // the ID of the claim on the item that this one replaced
}

// setWorker records the claim on the item.
func (i *ItemInfo) setWorker(by Entry) {
	i.Worker, i.claim, i.Follows = &by.Owner, by.ID, by.ID == i.after
}

// An ItemState is the delivery state of a queue item.
type ItemState string

// The states of a queue item.
const (
	ItemReady   ItemState = "ready"   // available for delivery
	ItemDelayed ItemState = "delayed" // not due yet
	ItemTaken   ItemState = "taken"   // claimed by a worker
	ItemDead    ItemState = "dead"    // a dead letter
)

// State returns the item's state at time now.
func (i *ItemInfo) State(now time.Time) ItemState {
	switch {
	case i.Dead != "":
		return ItemDead
	case i.Worker != nil:
		return ItemTaken
	case i.Due.After(now):
		return ItemDelayed
	}
	return ItemReady
}

// compare orders items by delivery order, with dead letters last.
func (i *ItemInfo) compare(o *ItemInfo) int {
	if dead := i.Dead != ""; dead != (o.Dead != "") {
		if dead {
			return 1
		}
		return -1
	}
	return cmp.Or(cmp.Compare(o.Priority, i.Priority), cmp.Compare(i.first, o.first), strings.Compare(i.ID, o.ID))
}

// Count returns the number of items in each state at time now. Omitted items count in the state that was last read.
func (s QueueState) Count(now time.Time) map[ItemState]int {
	counts := map[ItemState]int{}
	maps.Copy(counts, s.Omitted)
	for _, item := range s.Items {
		counts[item.State(now)]++
	}
	return counts
}

func (s SemaphoreState) summary(o Object, _ time.Time) string {
	if len(o.Entries) > 0 && (o.Entries[0].Permits == 0 || o.Entries[0].frozen != nil) {
		return o.lockSummary() // a frozen waiter, or an exclusive holder such as a mutex of the same name
	}
	taken := o.PermitsHeld()
	text := fmt.Sprintf("%d of %d permits held", taken, s.Limit)
	if taken > 0 {
		text += " by " + o.describeHolders()
	}
	return text
}

func (s JobState) summary(o Object, _ time.Time) string {
	if len(o.Entries) == 0 {
		return "not running"
	}
	return o.lockSummary()
}

func (s LimiterState) summary(Object, time.Time) string { return "last written by " + s.By.String() }

// maxSummary is the maximum number of characters of a value that a summary includes.
const maxSummary = 60

func (s RegisterState) summary(o Object, _ time.Time) string {
	family := o.Kind.Family()
	switch {
	case family == KindLock && len(o.Entries) > 0:
		return o.lockSummary()
	case s.Hidden:
		return "value hidden"
	case s.Value == nil:
		return "unreadable value"
	}
	text := []rune(string(s.Value[:min(len(s.Value), utf8.UTFMax*maxSummary)]))
	if len(text) >= maxSummary {
		text = append(text[:maxSummary-1], '…')
	}
	if family != KindRegister && family != KindCounter {
		return "unreadable: " + string(text)
	}
	return string(text)
}

func (s LatchState) summary(Object, time.Time) string {
	if s.Left == 0 {
		return fmt.Sprintf("open, counted down from %d", s.Count)
	}
	return fmt.Sprintf("%d of %d remaining", s.Left, s.Count)
}

func (s BarrierState) summary(Object, time.Time) string { return "set by " + s.By.String() }

func (s DoubleBarrierState) summary(o Object, _ time.Time) string {
	if o.Holding == 0 {
		return fmt.Sprintf("%d of %d arrived", len(o.Waiters()), s.Count)
	}
	return fmt.Sprintf("round %d, %d of %d participants still working", s.Round, o.Holding, s.Count)
}

func (s OnceState) summary(o Object, now time.Time) string {
	if now.Sub(s.LastFull) < time.Minute {
		return fmt.Sprintf("%d running, reached its limit of %s", o.Holding, pluralize(s.MaxKeys, "result"))
	}
	if s.Retention > 0 {
		return fmt.Sprintf("%d running, results kept for %s", o.Holding, strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(s.Retention.String()))
	}
	return fmt.Sprintf("%d running, %s stored", o.Holding, pluralize(len(s.Keys), "result"))
}

func (s QueueState) summary(_ Object, now time.Time) string {
	counts := s.Count(now)
	var parts []string
	for _, state := range []ItemState{ItemReady, ItemDelayed, ItemTaken, ItemDead} {
		if n := counts[state]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, state))
		}
	}
	text := "no items"
	if parts != nil {
		text = strings.Join(parts, ", ")
	}
	if s.Paused(now) {
		text = s.Pause.String() + "; " + text
	}
	return text
}
