package ratelimit

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockctl/lockctl/internal/text/strictjson"
)

// A record is the stored state of one limiter or key. Older releases read and rewrite it too, and drop the fields
// they don't know (Proposal, Epoch, Skewed, Excess, Scarce, Log, Exclusive, Shadow, ShadowDenied and proc.Waiting), so a record must be
// safe without them.
type record struct {
	Config
	// Own reports that an operator has set the configuration. Otherwise, a key inherits it, and a limiter follows the programs.
	Own bool `json:"own,omitempty"`
	// Proposal identifies a program's attempt to replace the configuration; see agreement.go.
	Proposal string `json:"proposal,omitempty"`
	// Parent is the name of the limiter that this key belongs to, if any.
	Parent string `json:"of,omitempty"`
	// Exclusive reports that only Parent has used the record. It is set only where that matters; see collision.go.
	Exclusive bool `json:"exclusive,omitempty"`
	// Incarnation distinguishes this record from earlier ones that were removed from the same register. See shadowSuffix.
	Incarnation string `json:"born"`

	// T is the logical time, Base counts its restarts, and Lag bounds how far it is behind. See clock.
	T    int64  `json:"t"`
	Base uint64 `json:"base,omitempty"`
	Lag  int64  `json:"lag,omitempty"`
	// Epoch is the Unix time, in nanoseconds, of logical time 0 in this base; 0 if there is none. No epoch is set
	// before the logical time Skewed, because wall clocks were found to disagree. See epoch.go.
	Epoch  int64 `json:"epoch,omitempty"`
	Skewed int64 `json:"skewed,omitempty"`

	// Level is the number of tokens in a bucket, and Part the fraction of the next one, in units of 1/Rate.Per.
	Level int64 `json:"level,omitempty"`
	Part  int64 `json:"part,omitempty"`
	// Log holds the tokens spent in a sliding window, oldest first.
	Log []spend `json:"log,omitempty"`
	// Slots summarizes Log for older releases. It is replaced, never modified.
	Slots []slot `json:"slots,omitempty"`
	// Excess is the recent spending beyond half the rate.
	Excess float64 `json:"excess,omitempty"`
	// Scarce is the logical time until which demand is known to exceed the limit.
	Scarce int64 `json:"scarce,omitempty"`

	// Procs are the processes that lease tokens or wait for them.
	Procs map[string]proc `json:"procs,omitempty"`
	// Marks are the latest writes that decided calls: one per process, oldest first.
	Marks []mark `json:"marks,omitempty"`
	// These fields count tokens since the record was created.
	Admitted     int64 `json:"admitted,omitempty"`
	Denied       int64 `json:"denied,omitempty"`
	ShadowDenied int64 `json:"shadow_denied,omitempty"`
}

// A mark identifies a write, so that a process whose reply was lost can recognize it.
type mark struct {
	ID  string `json:"id"`
	Seq uint64 `json:"seq"`
}

// A proc is a process's entry in a record.
type proc struct {
	Who string `json:"who,omitempty"` // for display
	// Out is the number of leased tokens that the process has not reported as spent. The lease expires at Until.
	Out   int64 `json:"out"`
	Until int64 `json:"until"`
	// At is the logical time at which the process last received tokens.
	At int64 `json:"at"`
	// Demand is the process's usage in tokens per second. Need is the number of tokens that it lacks for one request,
	// and Waiting reports whether that request is still waiting.
	Demand  int64 `json:"demand"`
	Need    int64 `json:"need,omitempty"`
	Waiting bool  `json:"waiting,omitempty"`
	// Seq numbers the process's writes, and Grant is the number of tokens that the last write leased.
	Seq   uint64 `json:"seq"`
	Grant int64  `json:"grant,omitempty"`
	// T, Base and Lag are those of the last version that the process wrote.
	T    int64  `json:"t"`
	Base uint64 `json:"base,omitempty"`
	Lag  int64  `json:"lag,omitempty"`
	// Degraded reports whether the process recently made decisions without the store.
	Degraded bool `json:"degraded,omitempty"`
}

const (
	// maxProcs is how many processes can hold a lease at once. Others commit every decision.
	maxProcs = 1000
	// maxMarks is how many other processes may write before a write can no longer be recognized.
	maxMarks = 16
)

// Bounds on stored values. They are far above real use, and keep every sum from overflowing.
const (
	maxTime        = 1 << 61 // logical time, in nanoseconds
	maxCount       = 1 << 50 // tokens
	maxSlots       = 4 * slotsPerWindow
	maxStoredProcs = 4 * maxProcs
)

func newRecord(c Config, incarnation string) *record {
	s := &record{Config: c, Incarnation: incarnation, Lag: unknown}
	if c.Policy == Bucket {
		s.Level = c.Burst
	}
	s.markShadow()
	return s
}

func (s *record) clone() *record {
	c := *s
	c.Procs = maps.Clone(s.Procs)
	c.Log = slices.Clone(s.Log)
	c.Marks = slices.Clone(s.Marks)
	return &c
}

// UnmarshalJSON rejects values that no limiter writes.
func (s *record) UnmarshalJSON(data []byte) error { return s.DecodeJSON(data) }

// DecodeJSON implements strictjson.Decoder.
func (s *record) DecodeJSON(data strictjson.Unchecked) error {
	type plain record
	if err := json.Unmarshal(data, (*plain)(s)); err != nil {
		return err
	}
	s.Shadow = s.born() != s.Incarnation
	if c, err := s.withDefaults(); err != nil {
		return err
	} else if c != s.Config {
		return errors.New("incomplete configuration")
	}
	if len(s.Slots) > maxSlots || len(s.Log) > 4*maxLog || len(s.Procs) > maxStoredProcs {
		return fmt.Errorf("record too large: %d slots, %d log entries and %d processes", len(s.Slots), len(s.Log), len(s.Procs))
	}
	for id, p := range s.Procs {
		p.Need, p.Demand = min(p.Need, maxCount), min(p.Demand, maxCount) // callers may ask for any amount
		s.Procs[id] = p
	}
	for _, b := range s.bounds() {
		if b.value < b.lo || b.value > b.hi {
			return fmt.Errorf("field %q is %d; must be between %d and %d", b.field, b.value, b.lo, b.hi)
		}
	}
	if len(s.Log) == 0 {
		s.restoreLog()
	}
	return nil
}

// A bound is the valid range of a field.
type bound struct {
	field         string
	value, lo, hi int64
}

func (s *record) bounds() []bound {
	all := []bound{
		{"t", s.T, 0, maxTime}, {"lag", s.Lag, unknown, maxTime}, {"part", s.Part, 0, int64(maxPer)}, {"level", s.Level, 0, maxCount},
	}
	all = slices.Grow(all, 2*len(s.Slots)+2*len(s.Log)+8*len(s.Procs))
	for _, slot := range s.Slots {
		all = append(all, bound{"slot", slot.At, 0, 2 * maxTime / s.slotLength()}, bound{"spent", slot.Spent, 0, maxCount})
	}
	earliest := int64(0)
	for _, e := range s.Log {
		all = append(all, bound{"log", e.at(), earliest, 2*maxTime + int64(maxPer)}, bound{"spent", e.tokens(), 0, maxCount})
		earliest = e.at()
	}
	for _, p := range s.Procs {
		all = append(
			all, bound{"t", p.T, 0, maxTime}, bound{"lag", p.Lag, unknown, maxTime}, bound{"at", p.At, -int64(maxPeriod), maxTime},
			bound{"until", p.Until, 0, 3 * maxTime}, bound{"out", p.Out, 0, maxCount}, bound{"need", p.Need, 0, maxCount},
			bound{"demand", p.Demand, 0, maxCount}, bound{"grant", p.Grant, 0, maxCount},
		)
	}
	return all
}
