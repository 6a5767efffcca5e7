package ratetrace

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// A Request is one call to a limiter.
type Request struct {
	At      time.Duration
	Process int // a process starts with its first request
	N       int64
	Then    Fate // what happens to the process after this request
}

// A Fate determines whether a process survives a request.
type Fate int

// The possible fates of a process.
const (
	Lives Fate = iota
	Closes
	Crashes
)

// An Arrival is a pattern of requests in time.
type Arrival string

// A Routing assigns requests to processes.
type Routing string

// The arrival and routing patterns.
const (
	Sparse Arrival = "sparse" // long random gaps
	Even   Arrival = "even"   // evenly paced
	Bursty Arrival = "bursty" // simultaneous requests, rapid runs and pauses

	RoundRobin Routing = "round robin"
	Sticky     Routing = "sticky" // one process, which changes occasionally
	Random     Routing = "random"
)

// A Shape describes a trace.
type Shape struct {
	Arrival   Arrival
	Routing   Routing
	Processes int
	Churn     bool  // processes close or crash, and others replace them
	MaxTokens int64 // per request
}

func (s Shape) String() string {
	return fmt.Sprintf("%s, %s over %d processes, churn %t, up to %d tokens", s.Arrival, s.Routing, s.Processes, s.Churn, s.MaxTokens)
}

// RandomShape draws a shape with 1 to 32 processes whose requests fit the limit.
func RandomShape(rnd *rand.Rand, l Limit) Shape {
	return Shape{
		Arrival:   pick(rnd, Sparse, Even, Bursty, Bursty),
		Routing:   pick(rnd, RoundRobin, Sticky, Random),
		Processes: pick(rnd, 1, 2, 3, 5, 8, 16, 32),
		Churn:     rnd.IntN(3) == 0,
		MaxTokens: pick(rnd, 1, 1, 1, max(int64(l.Capacity())/10, 1)),
	}
}

func pick[T any](rnd *rand.Rand, from ...T) T { return from[rnd.IntN(len(from))] }

// Generate returns up to count requests, within the duration, that offer about the limit's rate.
func (s Shape) Generate(rnd *rand.Rand, l Limit, count int, duration time.Duration) []Request {
	var trace []Request
	fleet := make([]int, s.Processes) // the current process in each position
	for i := range fleet {
		fleet[i] = i
	}
	started, position := len(fleet), 0
	next := s.arrivals(rnd, l)
	for at, n := next(); len(trace) < count && at < duration; at, n = next() {
		switch {
		case s.Routing == RoundRobin:
			position = (position + 1) % len(fleet)
		case s.Routing == Random, rnd.IntN(int(l.Capacity())+20) == 0:
			position = rnd.IntN(len(fleet))
		}
		r := Request{At: at, Process: fleet[position], N: n}
		if s.Churn && rnd.IntN(int(l.Capacity())+20) == 0 {
			r.Then = pick(rnd, Closes, Crashes)
			fleet[position] = started
			started++
		}
		trace = append(trace, r)
	}
	return trace
}

// arrivals returns an iterator over the times and sizes of requests. An ideal limiter admits them all.
func (s Shape) arrivals(rnd *rand.Rand, l Limit) func() (time.Duration, int64) {
	ideal, interval := &Ideal{Limit: l}, float64(l.Interval())
	var at time.Duration
	var gap float64 // between the requests of a burst
	return func() (time.Duration, int64) {
		n := 1 + rnd.Int64N(s.MaxTokens)
		switch s.Arrival {
		case Sparse:
			at += time.Duration(rnd.ExpFloat64() * 5 * interval * float64(n))
		case Even:
			at += time.Duration(interval * float64(n))
		case Bursty:
			at += time.Duration(gap)
			if ideal.Available(at) < float64(n) {
				at += time.Duration(pick(rnd, 0.1, 0.5, 1, 1, 2) * l.Capacity() * interval)
				gap = pick(rnd, 0, 0, 0.01, 0.1, 0.5) * interval
			}
		}
		for !ideal.Allow(at, n) {
			at += time.Duration(interval/4) + 1
		}
		return at, n
	}
}
