package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"time"
)

// rateWorkerCommand is the internal subcommand that runs one of the processes that share a limit.
const rateWorkerCommand = "rate-worker"

// A rateWorkerConfig is the JSON argument of rateWorkerCommand.
type rateWorkerConfig struct {
	Contender string
	URL       string // backend URL
	Name      string // limiter name
	Processes int
	Index     int // this worker's index, from 0
	Limit     rateLimit
	Load      int64         // evenly paced traffic, in percent of the rate; 0 for overload
	Warm      time.Duration // warm-up time, at offeredWarm times the rate
	Measure   time.Duration
}

// A rateLimit is the limit that the contenders enforce.
type rateLimit struct {
	Rate, Burst, Slack int64
	Period             time.Duration
}

// A rateResult holds one worker's measurements.
type rateResult struct {
	Admitted, Denied int64
	// Begun is unused.
	Begun int64
	// Sure and Unsure count the admitted tokens per millisecond, from the start of the warm-up. Sure counts decisions
	// that started and returned in the same millisecond. Unsure counts the others, by the time of their return.
	Sure, Unsure []int64
	Times        histogram
	// Trace lists the paced requests that were sent, and Skipped counts the overdue ones that were
	// not. With paced traffic, they replace all other fields except Times.
	Trace   []pacedRequest
	Skipped int64
}

// The offered load, as a multiple of the rate. The warm-up offers more in order to use up the burst.
const (
	offeredWarm    = 3.0
	offeredMeasure = 1.3
)

// rateWorker implements rateWorkerCommand. It prints "ready", reads the common start time, runs the load, and prints
// the result as JSON.
func rateWorker(text string, stdin io.Reader, stdout io.Writer) error {
	var w rateWorkerConfig
	if err := json.Unmarshal([]byte(text), &w); err != nil {
		return err
	}
	ctx := context.Background()
	allow, closeLimiter, err := openRate(ctx, w)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(stdout, "ready"); err != nil {
		return err
	}
	in := bufio.NewReader(stdin)
	line, err := in.ReadString('\n')
	if err != nil {
		return err
	}
	var startAt int64
	if _, err := fmt.Sscan(line, &startAt); err != nil {
		return err
	}
	run := w.runOverload
	if w.Load > 0 {
		run = w.runPaced
	}
	result, err := run(ctx, startAt, allow)
	if err := errors.Join(err, closeLimiter()); err != nil {
		return err
	}
	if err := json.NewEncoder(stdout).Encode(result); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, in)
	return err
}

// runOverload offers load from startAt, in Unix nanoseconds on the wall clock that all workers share. Decisions are
// sequential, and a worker that falls behind catches up on at most 250 ms of load.
func (w rateWorkerConfig) runOverload(ctx context.Context, startAt int64, allow func(context.Context) (bool, error)) (rateResult, error) {
	millis := int((w.Warm+w.Measure)/time.Millisecond) + 1
	r := rateResult{Sure: make([]int64, millis), Unsure: make([]int64, millis)}
	time.Sleep(time.Until(time.Unix(0, startAt)))
	share := float64(w.Limit.Rate) / float64(w.Processes) / float64(time.Second)
	before := time.Now().UnixNano()
	due, accruedAt := 0.0, before
	for {
		elapsed := before - startAt
		if elapsed >= int64(w.Warm+w.Measure) {
			return r, nil
		}
		measured := elapsed >= int64(w.Warm)
		offered := offeredWarm
		if measured {
			offered = offeredMeasure
		}
		due = min(due+offered*share*float64(before-accruedAt), offered*share*float64(250*time.Millisecond)+1)
		accruedAt = before
		if due < 1 {
			time.Sleep(time.Millisecond)
			before = time.Now().UnixNano()
			continue
		}
		due--
		ok, err := allow(ctx)
		after := time.Now().UnixNano()
		if err != nil {
			return r, err
		}
		w.record(&r, ok, measured, before-startAt, after-startAt)
		before = after
	}
}

func (w rateWorkerConfig) record(r *rateResult, ok, measured bool, from, to int64) {
	milli := int(to / int64(time.Millisecond))
	switch {
	case !ok || milli >= len(r.Sure):
	case from/int64(time.Millisecond) == int64(milli):
		r.Sure[milli]++
	default:
		r.Unsure[milli]++
	}
	if !measured {
		return
	}
	r.Times.add(to - from)
	if ok {
		r.Admitted++
	} else {
		r.Denied++
	}
}

// A histogram counts durations in logarithmic buckets, with a relative precision of 1/16.
type histogram []int64

const bucketsPerDoubling = 16

func (h *histogram) add(ns int64) {
	ns = max(ns, bucketsPerDoubling)
	shift := bits.Len64(uint64(ns)) - 5
	i := shift*bucketsPerDoubling + int(ns>>shift)
	for len(*h) <= i {
		*h = append(*h, 0)
	}
	(*h)[i]++
}

// merge adds other's counts to h.
func (h *histogram) merge(other histogram) {
	for len(*h) < len(other) {
		*h = append(*h, 0)
	}
	for i, n := range other {
		(*h)[i] += n
	}
}

// quantile returns the upper bound of the bucket that contains the q-quantile.
func (h histogram) quantile(q float64) time.Duration {
	total := int64(0)
	for _, n := range h {
		total += n
	}
	want, sum := int64(q*float64(total)), int64(0)
	for i, n := range h {
		sum += n
		if sum > want {
			shift := (i - bucketsPerDoubling) / bucketsPerDoubling
			return time.Duration(int64(i-shift*bucketsPerDoubling+1) << shift)
		}
	}
	return 0
}
