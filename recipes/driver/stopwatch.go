package driver

import "context"

// A Stopwatch is a [Store] whose backend has no wall clock for Entry.Created, but can measure elapsed time. Its versions
// must increase across all registers. Package recipes uses it to tell the age of a value without trusting the clients' clocks.
type Stopwatch interface {
	// ReadStopwatch returns a reading from some instant during the call. It starts the stopwatch if necessary.
	ReadStopwatch(ctx context.Context) (Reading, error)
}

// A Reading is the state of a [Stopwatch].
type Reading struct {
	// Epoch identifies the readings that can be compared. It is not empty.
	Epoch string
	// Seconds has an arbitrary origin, and can go back at any time. If it is n higher than in an earlier reading with the
	// same epoch, more than n-1 seconds have passed.
	Seconds int64
	// Version is at least that of every value that was written before the call, and below that of every value that is
	// written after the reading.
	Version uint64
}
