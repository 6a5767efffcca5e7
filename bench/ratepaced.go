package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// maxLateness is how long after its scheduled time a paced request may still be sent. Later ones
// are skipped, so a stall causes a catch-up burst of at most this much traffic. It is far above the
// timer resolution, and well below the time that either limit needs to refill half of its burst.
const maxLateness = 50 * time.Millisecond

// pacedScenarios returns the scenarios that stay within the limit and count false rejections.
func pacedScenarios() []rateScenario {
	var scenarios []rateScenario
	for _, limit := range []rateLimit{{Rate: 5_000, Burst: 5_000, Period: time.Second}, {Rate: 100, Burst: 20, Period: time.Second}} {
		for _, load := range []int64{5, 50, 90} {
			s := rateScenario{
				name:  fmt.Sprintf("paced-%d-%d", limit.Rate, load),
				title: fmt.Sprintf("Evenly paced at %d%% of %d per second", load, limit.Rate),
				limit: limit, load: load,
				processes: []int{1, 8, 32}, contenders: []string{rateLeased, rateExact, rateRedis}, zk: true,
			}
			if load > 50 {
				s.maxFalsePercent = 1
			}
			scenarios = append(scenarios, s)
		}
	}
	return scenarios
}

// A pacedRequest is one entry of a trace.
type pacedRequest struct {
	Sent time.Duration // the actual send time, since the start of the run
	OK   bool
}

// schedule returns the times at which this process sends requests, since the start of the run. The
// fleet's requests are evenly spaced and assigned to the processes round robin.
func (w rateWorkerConfig) schedule() []time.Duration {
	var times []time.Duration
	for i := int64(w.Index); ; i += int64(w.Processes) {
		due := time.Duration(i * 100 * int64(time.Second) / (w.Limit.Rate * w.Load))
		if due >= w.Measure {
			return times
		}
		times = append(times, due)
	}
}

// runPaced sends the scheduled requests, starting at startAt, in Unix nanoseconds. Each request has its own goroutine,
// as in a server, so that a slow limiter cannot reduce the load on itself.
func (w rateWorkerConfig) runPaced(ctx context.Context, startAt int64, allow allowFunc) (rateResult, error) {
	var (
		wg       sync.WaitGroup
		mu       sync.Mutex
		r        rateResult
		firstErr error
	)
	start := time.Unix(0, startAt)
	for _, due := range w.schedule() {
		time.Sleep(time.Until(start.Add(due)))
		wg.Go(func() {
			sent := time.Now()
			if sent.Sub(start)-due > maxLateness {
				mu.Lock()
				defer mu.Unlock()
				r.Skipped++
				return
			}
			ok, err := allow(ctx)
			took := time.Since(sent)
			mu.Lock()
			defer mu.Unlock()
			firstErr = cmp.Or(firstErr, err)
			r.Times.add(int64(took))
			r.Trace = append(r.Trace, pacedRequest{Sent: sent.Sub(start), OK: ok})
		})
	}
	wg.Wait()
	// Closing the limiter early would return its tokens to the processes that are still sending.
	time.Sleep(time.Until(start.Add(w.Measure)))
	return r, firstErr
}

// evaluatePaced computes the row's figures from the traces of all processes.
func (r *rateRow) evaluatePaced(results []rateResult) {
	var times histogram
	var trace []pacedRequest
	for _, p := range results {
		times.merge(p.Times)
		trace = append(trace, p.Trace...)
		r.skipped += p.Skipped
	}
	for _, request := range trace {
		if request.OK {
			r.admitted++
		} else {
			r.denied++
		}
	}
	r.p50, r.p99 = times.quantile(0.5), times.quantile(0.99)
	r.falseRejections = falseRejections(trace, r.scenario.limit)
}

// falseRejections counts the rejected requests that an ideal central token bucket admits. The bucket
// starts full and decides every request at its send time, regardless of the actual decision.
func falseRejections(trace []pacedRequest, limit rateLimit) int64 {
	trace = slices.SortedStableFunc(slices.Values(trace), func(a, b pacedRequest) int { return cmp.Compare(a.Sent, b.Sent) })
	// Counting in billionths of a token keeps the arithmetic exact.
	const token = int64(time.Second)
	level := limit.Burst * token
	var last time.Duration
	var count int64
	for i, request := range trace {
		if i > 0 {
			level = min(level+int64(request.Sent-last)*limit.Rate, limit.Burst*token)
		}
		last = request.Sent
		if level < token {
			continue
		}
		level -= token
		if !request.OK {
			count++
		}
	}
	return count
}
