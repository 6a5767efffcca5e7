package report

import (
	"slices"
	"time"
)

// A Role is a contender's role in a comparison.
type Role int

// The roles of contenders.
const (
	Ours  Role = iota // lockctl, the subject of the benchmark
	Peer              // an alternative that does the same job
	Floor             // a baseline that does less work, and shows a lower bound
)

// A Count is a named measurement, such as the number of commits per operation.
type Count struct {
	Name  string // such as "commits"
	Value float64
}

// Names of the client-side counts for a single client's lock and unlock calls.
const (
	MicrosToLock     = "µs to lock"
	MicrosToUnlock   = "µs to unlock"
	RequestsToLock   = "requests to lock"
	RequestsToUnlock = "requests to unlock"
)

// A Result holds one contender's measurements in one scenario.
type Result struct {
	Name       string
	Role       Role
	Samples    []Sample // one per round; empty if the contender was not measured
	Counts     []Count
	SkipReason string // the reason why the contender was not measured, if any
}

// Time returns the mean time per operation in the median round.
func (r *Result) Time() time.Duration { return Median(r.means()) }

// Range returns the lowest and highest mean time of any round.
func (r *Result) Range() (shortest, longest time.Duration) {
	if len(r.Samples) == 0 {
		return 0, 0
	}
	means := r.means()
	return slices.Min(means), slices.Max(means)
}

func (r *Result) means() []time.Duration {
	var means []time.Duration
	for _, s := range r.Samples {
		means = append(means, s.Mean)
	}
	return means
}

// Quantile returns the q-quantile of the operation times in all rounds.
func (r *Result) Quantile(q float64) time.Duration {
	var times []time.Duration
	for _, s := range r.Samples {
		times = append(times, s.Times...)
	}
	return Quantile(times, q)
}

// RatioTo returns the median of the per-round ratios of r's time to other's time. It returns 0 if either
// contender was not measured.
func (r *Result) RatioTo(other *Result) float64 {
	var ratios []float64
	for i := range min(len(r.Samples), len(other.Samples)) {
		ratios = append(ratios, float64(r.Samples[i].Mean)/float64(other.Samples[i].Mean))
	}
	return Median(ratios)
}

// Count returns the value of the named count, and reports whether the result has that count.
func (r *Result) Count(name string) (value float64, counted bool) {
	for _, c := range r.Counts {
		if c.Name == name {
			return c.Value, true
		}
	}
	return 0, false
}

// A Scenario is a workload, with each contender's result.
type Scenario struct {
	Name      string // such as "etcd/cycle"
	Title     string
	Operation string // the timed operation, such as "cycle"
	Results   []*Result
	Goals     []Goal
}

// Ours returns lockctl's result, or nil if lockctl was not measured.
func (s *Scenario) Ours() *Result {
	for _, r := range s.Results {
		if r.Role == Ours && len(r.Samples) > 0 {
			return r
		}
	}
	return nil
}

// resultOf returns the named contender's result, or nil if it was not measured.
func (s *Scenario) resultOf(name string) *Result {
	for _, r := range s.Results {
		if r.Name == name && len(r.Samples) > 0 {
			return r
		}
	}
	return nil
}

// fastestPeer returns the fastest peer's result, or nil if no peer was measured.
func (s *Scenario) fastestPeer() *Result {
	var best *Result
	for _, r := range s.Results {
		if r.Role == Peer && len(r.Samples) > 0 && (best == nil || r.Time() < best.Time()) {
			best = r
		}
	}
	return best
}
