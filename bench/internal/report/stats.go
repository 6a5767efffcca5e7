package report

import (
	"errors"
	"math"
	"slices"
	"time"
)

// A Sample holds one contender's measurements in one round.
type Sample struct {
	Mean  time.Duration   // the mean of Times
	Times []time.Duration // the intervals between completed operations, or each operation's duration
}

// NewSample returns a sample of the intervals between completion times, which must be sorted and relative to
// the start of the round. It ignores times after the window, because contention drops as the clients finish,
// but it always uses the first two. It returns an error if there are fewer than two times.
func NewSample(at []time.Duration, window time.Duration) (Sample, error) {
	if len(at) < 2 {
		return Sample{}, errors.New("a round completed fewer than two operations: increase -duration")
	}
	n, _ := slices.BinarySearch(at, window+1)
	n = max(n, 2)
	intervals := make([]time.Duration, n-1)
	for i := range intervals {
		intervals[i] = at[i+1] - at[i]
	}
	return Sample{Mean: (at[n-1] - at[0]) / time.Duration(n-1), Times: intervals}, nil
}

// NewLatencySample returns a sample of operation durations. Use it for operations that don't run back to back.
func NewLatencySample(latencies []time.Duration) (Sample, error) {
	if len(latencies) == 0 {
		return Sample{}, errors.New("a round completed no operations: increase -duration")
	}
	var sum time.Duration
	for _, d := range latencies {
		sum += d
	}
	return Sample{Mean: sum / time.Duration(len(latencies)), Times: latencies}, nil
}

type number interface{ ~int64 | ~float64 }

// Median returns the median of the values, or 0 if there are none. For an even number of values, it returns
// the mean of the middle two.
func Median[T number](values []T) T {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	if len(sorted)%2 == 1 {
		return sorted[middle]
	}
	return (sorted[middle-1] + sorted[middle]) / 2
}

// Quantile returns the q-quantile of the values by the nearest-rank method, or 0 if there are none. q must be
// between 0 and 1.
func Quantile[T number](values []T, q float64) T {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	rank := int(math.Ceil(q * float64(len(sorted))))
	return sorted[min(max(rank, 1), len(sorted))-1]
}
