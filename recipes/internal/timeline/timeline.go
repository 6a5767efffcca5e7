// Package timeline tells the age of a stored value from its version, on a backend that has a stopwatch but no clock.
//
// A timeline is a list of checkpoints, each of which says that all values up to some version have at least some age. Time that
// the stopwatch has missed is not counted, so an age can be too low, but never too high.
package timeline

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// rounding is the error of the difference between two readings, in seconds. It does not add up over consecutive readings.
const rounding = 1

// A Timeline is immutable, and is stored as JSON. The zero value is empty.
type Timeline struct {
	// Epoch and Seconds are from the latest reading.
	Epoch   string `json:"epoch"`
	Seconds int64  `json:"seconds"`

	Checkpoints []checkpoint `json:"checkpoints"` // oldest first
}

type checkpoint struct {
	Version uint64 `json:"v"`
	Age     int64  `json:"age"` // in seconds, at the latest reading
}

// Age returns the least age that the value with the given version had at the latest reading.
func (t Timeline) Age(version uint64) time.Duration {
	i := slices.IndexFunc(t.Checkpoints, func(c checkpoint) bool { return c.Version >= version })
	if i < 0 {
		return 0
	}
	return time.Duration(max(0, t.Checkpoints[i].Age)) * time.Second
}

// Covers reports whether the value with the given version has started to age.
func (t Timeline) Covers(version uint64) bool {
	return len(t.Checkpoints) > 0 && t.Checkpoints[len(t.Checkpoints)-1].Version >= version
}

// Until returns the time from the latest reading to r, or false if the stopwatch has restarted.
func (t Timeline) Until(r driver.Reading) (time.Duration, bool) {
	return time.Duration(r.Seconds-t.Seconds) * time.Second, r.Epoch == t.Epoch && r.Seconds >= t.Seconds
}

// Advance returns the timeline at r, which must have been read after t.
//
// It drops checkpoints, so that their number grows only with the logarithm of time. That lowers an age by at most a
// sixteenth of horizon, or by a quarter of its excess over horizon.
func (t Timeline) Advance(r driver.Reading, horizon time.Duration) Timeline {
	elapsed := r.Seconds - t.Seconds
	if _, ok := t.Until(r); !ok {
		elapsed = -rounding // the next run of readings has its own error
	}
	next := Timeline{Epoch: r.Epoch, Seconds: r.Seconds}
	for _, c := range t.Checkpoints {
		next.push(checkpoint{c.Version, max(c.Age+elapsed, -rounding)}, horizon)
	}
	next.push(checkpoint{r.Version, -rounding}, horizon)
	return next
}

// push appends c, which replaces the last checkpoint if that leaves a small enough gap.
func (t *Timeline) push(c checkpoint, horizon time.Duration) {
	n, seconds := len(t.Checkpoints), int64(horizon/time.Second)
	if n >= 2 && t.Checkpoints[n-2].Age-c.Age <= max(seconds/16, (c.Age-seconds)/4) {
		n--
	}
	t.Checkpoints = append(t.Checkpoints[:n], c)
}
