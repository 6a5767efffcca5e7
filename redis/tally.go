package redis

import (
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A tally counts the nodes' votes on one attempt.
type tally struct {
	nodes, quorum  int
	asked          int // nodes contacted so far
	granted, taken int
	failed         int                     // nodes that returned an error or timed out
	own            driver.Lease            // from a node that granted the lock
	holders        map[string]driver.Lease // other holders by ID
	count          map[string]int          // number of nodes by holder ID
	err            error                   // the last error from a failed node
}

func (t *tally) add(a nodeReply) {
	switch {
	case a.err == nil:
		t.granted++
		t.own = a.lease
	case errors.Is(a.err, driver.ErrTaken):
		t.taken++
		t.count[a.lease.ID]++
		if before, ok := t.holders[a.lease.ID]; !ok || before.Left < a.lease.Left {
			t.holders[a.lease.ID] = a.lease
		}
	default:
		t.failed++
		t.err = a.err
	}
}

// decided reports whether the outstanding votes can no longer change the outcome.
func (t *tally) decided() bool {
	return t.granted >= t.quorum || t.nodes-t.taken < t.quorum || t.granted+t.taken+t.failed == t.asked
}

// outcome returns the granted lease or an error. With ErrTaken, it identifies another holder only if that holder may
// have a majority, rather than being just another contender.
func (t *tally) outcome(want driver.Lease) (driver.Lease, error) {
	if t.granted >= t.quorum {
		return t.own, nil
	}
	unknown := t.nodes - t.granted - t.taken
	holder := driver.Lease{Name: want.Name}
	for id, n := range t.count {
		if n+unknown >= t.quorum && n >= t.count[holder.ID] {
			holder = t.holders[id]
		}
	}
	if holder.ID != "" || t.nodes-t.taken < t.quorum {
		return holder, driver.ErrTaken
	}
	if t.err == nil { // split vote
		return holder, driver.ErrTaken
	}
	return want, fmt.Errorf("%d of %d servers failed or did not respond: %w", t.failed, t.nodes, t.err)
}
