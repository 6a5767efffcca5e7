package driver

import (
	"context"
	"time"
)

// A Pruner is a [Leaser] whose store keeps records of leases that were released or have expired.
type Pruner interface {
	// Prune examines one batch of records, and deletes the unused ones. A batch should take well under a second.
	// The result counts the confirmed deletions even if there is an error.
	//
	// Prune must never delete a lease that a holder can still rely on, even if the request arrives late. It must
	// keep a record if the name's next fencing token could otherwise be too small, assuming that clock errors
	// and request delays add up to less than request.Unused.
	Prune(ctx context.Context, request PruneRequest) (Pruned, error)
}

// A PruneRequest describes one batch of [Pruner.Prune].
type PruneRequest struct {
	// Cursor is "" for the first batch, and otherwise the previous batch's Next.
	Cursor string
	// Unused is how long ago a lease must have ended.
	Unused time.Duration
	// NoOldClients means that no older version of the driver uses the store.
	NoOldClients bool
	// OnlyIfLarge allows the driver to delete nothing if all records fit in one batch.
	OnlyIfLarge bool
}

// Pruned is the result of one batch of [Pruner.Prune].
type Pruned struct {
	// Removed is the number of records that were deleted.
	Removed int
	// Next is the cursor of the next batch, or "" after the last one.
	Next string
	// Pending, if positive, means that the batch has leases that appear to be abandoned, but can be deleted only
	// if they remain unchanged for this long. Package recipes then waits, and makes a second pass.
	Pending time.Duration
}
