package ratetrace

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// A Process is one member of the fleet under test.
type Process interface {
	// Allow reports whether n tokens were admitted. It is called concurrently.
	Allow(n int64) bool
	// Stop ends the process. A crash leaves its lease behind.
	Stop(crash bool)
}

// A Result is the outcome of a request.
type Result struct {
	Request
	Sent, Answered time.Duration
	OK             bool
}

// Replay sends each request at its time, without waiting for earlier ones. It starts all processes before the first
// request.
func Replay(trace []Request, start func() Process) []Result {
	type member struct {
		Process
		calls   sync.WaitGroup
		stopped bool
	}
	fleet := map[int]*member{}
	for _, r := range trace {
		if fleet[r.Process] == nil {
			fleet[r.Process] = &member{Process: start()}
		}
	}
	results := make([]Result, len(trace))
	var wg sync.WaitGroup
	epoch := time.Now()
	for i, r := range trace {
		time.Sleep(r.At - time.Since(epoch))
		m := fleet[r.Process]
		m.calls.Go(func() {
			sent := time.Since(epoch)
			ok := m.Allow(r.N)
			results[i] = Result{r, sent, time.Since(epoch), ok}
		})
		if r.Then != Lives {
			m.stopped = true
			wg.Go(func() {
				m.calls.Wait()
				m.Stop(r.Then == Crashes)
			})
		}
	}
	for _, m := range fleet {
		if !m.stopped {
			m.calls.Wait()
		}
	}
	wg.Wait()
	for _, m := range fleet {
		if !m.stopped {
			m.Stop(false)
		}
	}
	return results
}

// Refused returns the results that were not admitted.
func Refused(results []Result) []Result {
	return slices.DeleteFunc(slices.Clone(results), func(r Result) bool { return r.OK })
}

// RefusedWithin returns the refusals up to the first call that was slow enough for another full burst to be in
// flight. After that call, requests no longer reach the store at a rate within the limit.
func RefusedWithin(results []Result, l Limit) []Result {
	for _, r := range results {
		if delay := r.Answered - r.At; float64(delay) > l.Capacity()*float64(l.Interval()) {
			return slices.DeleteFunc(Refused(results), func(other Result) bool { return other.Answered > r.At+delay/2 })
		}
	}
	return Refused(results)
}

// Overshoot returns the largest number of tokens by which any interval exceeds the limit. A token counts toward an
// interval only if the interval contains its whole call.
func Overshoot(results []Result, l Limit) float64 {
	admitted := slices.DeleteFunc(slices.Clone(results), func(r Result) bool { return !r.OK })
	slices.SortFunc(admitted, func(a, b Result) int { return cmp.Compare(a.Answered, b.Answered) })
	worst := 0.0
	for _, first := range admitted {
		sum := 0.0
		for _, r := range admitted {
			length := r.Answered - first.Sent
			if r.Sent < first.Sent || l.Burst == 0 && length >= l.Per {
				continue
			}
			sum += float64(r.N)
			allowed := l.Capacity()
			if l.Burst > 0 {
				allowed += float64(length) * l.Tokens / float64(l.Per)
			}
			worst = max(worst, sum-allowed)
		}
	}
	return worst
}

// FalseRefusals returns the refusals for which an ideal limiter had more than one token to spare, wherever within their
// calls the decisions fell. The ideal limiter is charged for every admitted request that began before the refusal was
// answered, at the latest possible time.
func FalseRefusals(results []Result, l Limit) []Result {
	admitted := slices.DeleteFunc(slices.Clone(results), func(r Result) bool { return !r.OK })
	slices.SortFunc(admitted, func(a, b Result) int { return cmp.Compare(a.Answered, b.Answered) })
	return slices.DeleteFunc(Refused(results), func(refusal Result) bool {
		ideal := &Ideal{Limit: l}
		for _, r := range admitted {
			if r.Sent <= refusal.Answered {
				ideal.Spend(min(r.Answered, refusal.Sent), r.N)
			}
		}
		return ideal.Available(refusal.Sent) < float64(refusal.N+1)
	})
}
