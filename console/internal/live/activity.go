package live

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// TrafficSeconds is the length of the period that [Traffic] covers.
	TrafficSeconds = 60

	maxHolds   = 128 // durations retained per lock
	maxSamples = 512 // samples retained per limiter
)

// Activity is what the console has observed of an object's recent past. It is immutable, except for Trend.
type Activity struct {
	Holds   Holds
	Traffic Traffic
	Trend   *Trend        // of a queue, or of a limiter that is not a key; otherwise nil
	Acts    []recipes.Act // audit entries, newest first
}

// Holds records the holds of a lock that the console saw start and end.
type Holds struct {
	Count  int
	Recent []time.Duration // oldest first
}

// endedHolds returns the durations of the holds that ended when a lock changed from before to after. The statistics on
// pages and the metrics both use it. It skips holds whose start is unknown, and those whose start recipes has only
// inferred from the creation time of the entry.
func endedHolds(before, after recipes.Object, now time.Time) (durations []time.Duration) {
	if !IsLock(before.Kind) {
		return nil
	}
	holding := map[string]bool{}
	for _, e := range after.Holders() {
		holding[e.ID] = true
	}
	for i, e := range before.Holders() {
		if since := before.HoldingSince[i]; !holding[e.ID] && !since.IsZero() && !since.Equal(e.Since) {
			durations = append(durations, now.Sub(since))
		}
	}
	return durations
}

// add returns a copy of h with one more hold.
func (h Holds) add(d time.Duration) Holds {
	keep := h.Recent[max(0, len(h.Recent)-maxHolds+1):]
	return Holds{h.Count + 1, slices.Concat(keep, []time.Duration{max(d, 0)})}
}

// Mean returns the mean of the recent holds, or 0 if there are none.
func (h Holds) Mean() time.Duration {
	var sum time.Duration
	for _, d := range h.Recent {
		sum += d
	}
	return sum / time.Duration(max(len(h.Recent), 1))
}

// Quantile returns the q-quantile of the recent holds, or 0 if there are none.
func (h Holds) Quantile(q float64) time.Duration {
	return human.Quantile(h.Recent, q)
}

// Traffic records a limiter's counters over the last [TrafficSeconds].
type Traffic struct {
	samples []sample // oldest first
}

type sample struct {
	at               time.Time
	admitted, denied int64
	limiter          string // not in Traffic, which is part of the snapshot of every object
}

// Limiter returns the name of the limiter that the object is a key of, or "".
func (t Traffic) Limiter() string {
	if len(t.samples) == 0 {
		return ""
	}
	return t.samples[len(t.samples)-1].limiter
}

// add returns a copy of t with the current counters of a limiter.
func (t Traffic) add(o recipes.Object, now time.Time) Traffic {
	var s struct { // ratelimit.StateOf would also decode the processes and the refused keys
		Of               string
		Admitted, Denied int64
	}
	if stored, ok := o.State.(recipes.LimiterState); !ok || json.Unmarshal(stored.Record, &s) != nil {
		return Traffic{}
	}
	keep := t.samples
	if n := len(keep); n > 0 && (keep[n-1].admitted > s.Admitted || keep[n-1].denied > s.Denied) {
		keep = nil // the limiter was recreated
	}
	// Keep one sample from before the period as the baseline.
	for len(keep) > 1 && (now.Sub(keep[1].at) > TrafficSeconds*time.Second || len(keep) >= maxSamples) {
		keep = keep[1:]
	}
	return Traffic{slices.Concat(keep, []sample{{now, s.Admitted, s.Denied, s.Of}})}
}

// lastIncrease returns the tokens that the last sample added. The counters of a new limiter start at 0.
func (t Traffic) lastIncrease() Outcomes {
	var before, last sample
	for _, s := range t.samples[max(0, len(t.samples)-2):] {
		before, last = last, s
	}
	return Outcomes{max(last.admitted-before.admitted, 0), max(last.denied-before.denied, 0)}
}

// Since returns the time from which the traffic is known, or the zero time if none of it is.
func (t Traffic) Since() time.Time {
	if len(t.samples) == 0 {
		return time.Time{}
	}
	return t.samples[0].at
}

// active reports whether the limiter had traffic during the period.
func (t Traffic) active(now time.Time) bool {
	n := len(t.samples)
	return n > 1 && now.Sub(t.samples[n-1].at) < (TrafficSeconds+1)*time.Second
}

// PerSecond returns the tokens that were admitted and denied in each second of the period, oldest first. Processes
// report in batches, so each increase is spread evenly over the time since the previous sample.
func (t Traffic) PerSecond(now time.Time) (admitted, denied [TrafficSeconds]float64) {
	start := now.Add(-TrafficSeconds * time.Second)
	for i := 1; i < len(t.samples); i++ {
		a, b := t.samples[i-1], t.samples[i]
		from, to := a.at.Sub(start).Seconds(), b.at.Sub(start).Seconds()
		length := max(to-from, 1e-3)
		for second := max(int(from), 0); second < TrafficSeconds && float64(second) < to; second++ {
			share := max((min(to, float64(second+1))-max(from, float64(second)))/length, 0)
			admitted[second] += share * float64(b.admitted-a.admitted)
			denied[second] += share * float64(b.denied-a.denied)
		}
	}
	return admitted, denied
}
