package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// A backend is the server or cluster that the contenders use.
type backend interface {
	// addrs returns each server's host:port.
	addrs() []string
	// counts returns the cumulative counters, such as commits and reads.
	counts(ctx context.Context) ([]report.Count, error)
	// sum returns the total, across all servers, of the metrics with the given prefixes.
	sum(ctx context.Context, metrics ...string) (float64, error)
	// versions returns the versions of the servers and of the libraries that use them.
	versions(ctx context.Context) ([]report.Fact, error)
	close() error
}

// settledCounts polls the backend's counts until they stop changing. Servers update their counters after they reply.
func settledCounts(ctx context.Context, s backend) ([]report.Count, error) {
	const pause, limit = 20 * time.Millisecond, 10 * time.Second
	deadline := time.Now().Add(limit)
	last, err := s.counts(ctx)
	for err == nil {
		time.Sleep(pause)
		var now []report.Count
		if now, err = s.counts(ctx); err != nil {
			break
		}
		if slices.Equal(last, now) {
			return now, nil
		}
		last = now
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("the servers are still busy after %v", limit)
		}
	}
	return nil, err
}
