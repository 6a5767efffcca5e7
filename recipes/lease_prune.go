package recipes

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

const (
	defaultPruneAge = time.Hour
	minPruneAge     = time.Minute // leaves room for clock adjustments and delayed requests
)

// PruneOptions configures [LeaseClient.Prune]. A nil *PruneOptions selects the defaults.
type PruneOptions struct {
	// Unused is how long ago a lock must have been released, or have expired. The minimum is 1 minute. Defaults
	// to 1 hour.
	Unused time.Duration
	// NoOldClients declares that every client of a SQL table is of a version that has Prune, so that the table
	// needs no trigger. If that is untrue, fencing tokens can restart at 1. Other stores ignore it.
	NoOldClients bool
}

// Prune deletes the stored records of locks that are no longer used, and returns how many it deleted. SQL databases and
// DynamoDB keep a record for every name that was ever locked, and Kubernetes keeps the Leases of crashed holders. Redis
// keeps neither, so there Prune returns 0.
//
// Prune is safe while the locks are in use. It works in small batches, and pauses between them. On DynamoDB and
// Kubernetes, it waits for one TTL of a crashed holder to confirm that its lease is not being renewed.
//
// On SQL databases and DynamoDB, the next fencing token of a pruned lock comes from a clock. Prune keeps any record whose
// token is not at least opts.Unused behind that clock, so tokens keep increasing unless a clock is set back, or a request
// is delayed, by more than opts.Unused. Older versions would give a new SQL row the token 1. Before it deletes a row, Prune
// therefore adds a trigger that replaces that token with the time, and fails if it cannot; see PruneOptions.NoOldClients.
// On MySQL and MariaDB, it returns [ErrInvalid] with the statement for an administrator instead.
//
// Prune returns [ErrInvalid] if an option is out of range, and [ErrDenied] if it lacks a permission. It does not retry
// after [ErrUnavailable]. After any error, the count covers the confirmed deletions, and another call continues the work.
func (c *LeaseClient) Prune(ctx context.Context, opts *PruneOptions) (int, error) {
	o := cmp.Or(opts, &PruneOptions{})
	request := driver.PruneRequest{Unused: cmp.Or(o.Unused, defaultPruneAge), NoOldClients: o.NoOldClients}
	switch {
	case request.Unused < minPruneAge:
		return 0, &InvalidError{Field: "PruneOptions.Unused", Problem: "must be at least 1m, so that fencing tokens keep increasing after a clock adjustment"}
	case c.client.ctx.Err() != nil:
		return 0, ErrClosed
	case c.leaser.pruner == nil:
		return 0, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.client.ctx, cancel)()
	var total driver.Pruned
	err := c.prunePass(ctx, request, &total)
	if err == nil && total.Pending > 0 {
		if err = retry.Sleep(ctx, total.Pending); err == nil {
			err = c.prunePass(ctx, request, &total)
		}
	}
	switch {
	case err == nil:
		return total.Removed, nil
	case c.client.ctx.Err() != nil:
		return total.Removed, ErrClosed
	case ctx.Err() != nil:
		return total.Removed, fmt.Errorf("prune: %w", ctx.Err())
	}
	return total.Removed, fmt.Errorf("prune: %w", mapError(err))
}

// prunePass examines every record once, and adds the results to total.
func (c *leaseCore) prunePass(ctx context.Context, request driver.PruneRequest, total *driver.Pruned) error {
	for {
		var batch driver.Pruned
		var took time.Duration
		err := c.requests.Do(ctx, throttle.Bulk, func() (err error) {
			ctx, cancel := context.WithTimeout(ctx, c.client.opts.ConnectTimeout)
			defer cancel()
			start := time.Now()
			batch, err = c.leaser.pruner.Prune(ctx, request)
			took = time.Since(start)
			return err
		})
		total.Removed += batch.Removed
		total.Pending = max(total.Pending, batch.Pending)
		request.Cursor = batch.Next
		if err != nil || batch.Next == "" {
			return err
		}
		if batch.Removed > 0 { // leave half of the time to other writers; SQLite does not queue them
			if err := retry.Sleep(ctx, took); err != nil {
				return err
			}
		}
	}
}
