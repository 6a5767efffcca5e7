package redis

import (
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
)

// List implements driver.Leaser. It returns the leases that may have a majority, judging by the nodes that respond. A
// majority must respond.
func (r *redlock) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	type result struct {
		leases []driver.Lease
		err    error
	}
	replies := make(chan result, len(r.nodes))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, n := range r.nodes {
		if !r.tasks.Go(func() {
			leases, err := n.list(ctx, scope)
			replies <- result{leases, err}
		}) {
			return nil, driver.ErrClosed
		}
	}
	type key struct{ name, id string }
	count := map[key]int{}
	best := map[string]driver.Lease{}
	seen := map[key]driver.Lease{}
	replied, failed := 0, 0
	var errs error
	timeout := time.NewTimer(defaultRequestTimeout)
	defer timeout.Stop()
	for waiting := true; waiting && replied+failed < len(r.nodes); {
		select {
		case <-timeout.C:
			waiting = false
		case reply := <-replies:
			if reply.err != nil {
				failed++
				errs = oneline.Join(errs, reply.err)
				continue
			}
			replied++
			if replied == r.quorum {
				timeout.Reset(stragglerTimeout)
			}
			for _, l := range reply.leases {
				k := key{l.Name, l.ID}
				count[k]++
				if before, ok := seen[k]; !ok || fresher(l, before) {
					seen[k] = l
				}
			}
		}
	}
	if replied < r.quorum {
		return nil, oneline.Join(fmt.Errorf("%d of %d servers did not respond", len(r.nodes)-replied, len(r.nodes)), errs)
	}
	for k, n := range count {
		other, ok := best[k.name]
		if n+len(r.nodes)-replied >= r.quorum && (!ok || n > count[key{k.name, other.ID}]) {
			best[k.name] = seen[k]
		}
	}
	leases := make([]driver.Lease, 0, len(best))
	for _, l := range best {
		leases = append(leases, l)
	}
	return leases, nil
}

// fresher compares a lease on two nodes. The value decides first: a late request extends a lease on a node that
// has missed a newer value.
func fresher(a, b driver.Lease) bool {
	return driver.Supersedes(a.Value, b.Value) || !driver.Supersedes(b.Value, a.Value) && a.Left > b.Left
}
