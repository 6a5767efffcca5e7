package record

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"time"
)

const (
	// maxSamples is the number of durations at which a histogram switches from exact samples to buckets.
	maxSamples = 100_000
	// precisionBits determines the width of the buckets. Seven bits keep the error of a midpoint below 0.4%. Rollups
	// store bucket numbers, so it cannot change.
	precisionBits = 7
	// bucketCount is the number of buckets for all positive values of an int64.
	bucketCount = (64 - precisionBits) << precisionBits
)

// A histogram summarizes durations, in microseconds, in bounded space.
type histogram struct {
	count, longest int64
	total          float64
	samples        []int64
	buckets        []int64 // counts by bucket; nil while samples has every value
	limit          int     // replaces maxSamples if it is not zero
}

func (h *histogram) add(micros int64) {
	micros = max(micros, 0) // clock skew can make a duration negative
	h.count++
	h.total += float64(micros)
	h.longest = max(h.longest, micros)
	if h.buckets != nil {
		h.buckets[bucketOf(micros)]++
		return
	}
	h.samples = append(h.samples, micros)
	if len(h.samples) >= cmp.Or(h.limit, maxSamples) {
		h.useBuckets()
	}
}

// merge adds the durations of another histogram.
func (h *histogram) merge(other *histogram) {
	if other.buckets == nil {
		for _, sample := range other.samples {
			h.add(sample)
		}
		return
	}
	h.useBuckets()
	h.count, h.total, h.longest = h.count+other.count, h.total+other.total, max(h.longest, other.longest)
	for bucket, n := range other.buckets {
		h.buckets[bucket] += n
	}
}

// useBuckets replaces the samples with buckets.
func (h *histogram) useBuckets() {
	if h.buckets != nil {
		return
	}
	h.buckets = make([]int64, bucketCount)
	for _, sample := range h.samples {
		h.buckets[bucketOf(sample)]++
	}
	h.samples = nil
}

// bucketOf returns the bucket for n. Small numbers have their own buckets, and larger ones are grouped by their leading
// bits.
func bucketOf(n int64) int {
	shift := max(bits.Len64(uint64(n))-precisionBits-1, 0)
	return shift<<precisionBits + int(n>>shift)
}

// bucketMidpoint returns the value in the middle of a bucket.
func bucketMidpoint(bucket int) int64 {
	shift := max(bucket>>precisionBits-1, 0)
	return int64(bucket-shift<<precisionBits)<<shift + int64(1)<<shift/2
}

// times returns the summary.
func (h *histogram) times() Times {
	if h.count == 0 {
		return Times{}
	}
	slices.Sort(h.samples)
	return Times{
		Count: h.count, Mean: duration(int64(h.total / float64(h.count))),
		P50: duration(h.percentile(50)), P99: duration(h.percentile(99)), Most: duration(h.longest), Approximate: h.buckets != nil,
	}
}

func (h *histogram) percentile(p int64) int64 {
	rank := (h.count*p+99)/100 - 1 // nearest rank, counted from zero
	if h.buckets == nil {
		return h.samples[rank]
	}
	for bucket, number := range h.buckets {
		rank -= number
		if rank < 0 {
			return min(bucketMidpoint(bucket), h.longest)
		}
	}
	return h.longest
}

func duration(micros int64) time.Duration {
	return time.Duration(min(micros, math.MaxInt64/int64(time.Microsecond))) * time.Microsecond
}
