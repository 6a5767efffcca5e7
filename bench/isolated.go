package main

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// requestsEach names the count of all clients' requests per operation, including polls and renewals.
const requestsEach = "requests"

// A warm-up is repeated until the clients have averaged warmUpOps operations each, because a database plans the first
// statements on each connection anew.
const (
	warmUpOps  = 15
	maxWarmUps = 8
)

// An openFunc connects a contender.
type openFunc = func(context.Context, benchEnv) (runner, error)

// An isolatedRunner connects its contender anew for each round, on a leaseBackend. Idle clients keep listening and cleaning
// up for a while, which would slow down the next contender.
type isolatedRunner struct {
	env   benchEnv
	open  openFunc
	fixed []report.Count // counts that were measured before the rounds

	rounds   [][]report.Count // the stats of each round
	requests []report.Count   // empty until they are counted
}

// isolated returns an open function for an isolatedRunner.
func isolated(open openFunc) openFunc {
	return func(_ context.Context, env benchEnv) (runner, error) {
		return &isolatedRunner{env: env, open: open}, nil
	}
}

// withWarmRunner opens the contender, warms it up for a round of length d, calls f, and closes the contender.
func (r *isolatedRunner) withWarmRunner(ctx context.Context, env benchEnv, d time.Duration, f func(runner) error) (err error) {
	inner, err := r.open(ctx, env)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inner.close()) }()
	for attempt, operations := 0, 0; attempt < maxWarmUps && operations < warmUpOps*env.clients; attempt++ {
		times, err := inner.measure(ctx, d/2)
		if err != nil {
			return err
		}
		operations += len(times)
	}
	return f(inner)
}

func (r *isolatedRunner) measure(ctx context.Context, d time.Duration) (times []time.Duration, err error) {
	err = r.withWarmRunner(ctx, r.env, d, func(inner runner) (err error) {
		stop := measureCPU(r)
		if times, err = inner.measure(ctx, d); err != nil {
			return err
		}
		counts := stop(len(times))
		if s, ok := inner.(statsReporter); ok {
			counts = append(counts, s.stats()...)
		}
		r.rounds = append(r.rounds, counts)
		return nil
	})
	return times, err
}

// probe counts the requests per operation, once. It has its own round because the proxy slows the clients down.
func (r *isolatedRunner) probe(ctx context.Context, d time.Duration) error {
	if len(r.requests) > 0 || len(r.env.backend.addrs()) == 0 {
		return nil
	}
	counter, err := newRequestCounter(r.env.backend.addrs())
	if err != nil {
		return err
	}
	defer counter.close()
	env := r.env
	env.backend = &leaseBackend{endpoints: counter.addrs}
	return r.withWarmRunner(ctx, env, d, func(inner runner) error {
		before := counter.count()
		times, err := inner.measure(ctx, d)
		r.requests = []report.Count{{Name: requestsEach, Value: float64(counter.count()-before) / float64(len(times))}}
		return err
	})
}

// stats returns the requests per operation, the median of each count that the rounds reported, and the fixed counts.
func (r *isolatedRunner) stats() []report.Count {
	counts := slices.Clone(r.requests)
	for i, c := range r.rounds[0] {
		var values []float64
		for _, round := range r.rounds {
			values = append(values, round[i].Value)
		}
		counts = append(counts, report.Count{Name: c.Name, Value: report.Median(values)})
	}
	return append(counts, r.fixed...)
}

func (r *isolatedRunner) cpu() (time.Duration, bool) { return selfCPU() }

func (r *isolatedRunner) close() error { return nil }

// perSecond returns the rate of the operations that completed at the given sorted times, or 0 if there are too few.
func perSecond(times []time.Duration, window time.Duration) float64 {
	sample, err := report.NewSample(times, window)
	if err != nil || sample.Mean == 0 {
		return 0
	}
	return math.Round(1 / sample.Mean.Seconds())
}
