package recipes

import (
	"context"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A lane is a class of requests to a store with sessions. Each lane has its own limit on the requests in flight, so releases
// don't wait for other requests. Lease stores use a throttle.Scheduler instead, because each lease has its own renewals.
type lane int

const (
	// laneGeneral is for the reads and writes of one object.
	laneGeneral lane = iota
	// laneUpkeep is for releases, and for the requests that complete a detached acquisition. While it has a backlog, the client
	// joins no queue.
	laneUpkeep
	// laneDirect has no limit. It is for these requests:
	//   - A session's own, such as renewals. They are few, and must never wait.
	//   - Those with a context from inflight.WithRenewal, whatever lane they would otherwise use.
	//   - Those that join a queue. They outlive their caller, which waits for throttle.EnterSlots instead.
	//   - Those in a caller's transaction, for which other requests may be waiting.
	//   - Those that listLane names.
	laneDirect
)

// lanes holds a client's window for each lane that has a limit.
type lanes [laneDirect]inflight.Window

// renewalScale is the scale of the window that admits each call of RenewDetached as a whole. If its requests waited separately, all
// renewals of a burst could time out between their read and their write. The window has room for thousands of holds on a slow
// link. It exists only because a larger burst would wait in the server instead, ahead of the session's renewal.
const renewalScale = 16

// window returns the window for a request in the given lane, or nil if the request has no limit. ls may be nil.
func (ls *lanes) window(ctx context.Context, l lane) *inflight.Window {
	if ls == nil || l == laneDirect || inflight.IsRenewal(ctx) {
		return nil
	}
	return &ls[l]
}

// listLane returns the lane of a listing. Every grant depends on the one read of the freezes. A listing of many objects can
// take long, and drivers pace its requests themselves.
func listLane(scope driver.Scope) lane {
	if scope.Prefix || scope.Space == driver.SpaceFreeze {
		return laneDirect
	}
	return laneGeneral
}

// unanswered returns err if it shows that a request got no reply, and otherwise nil.
func unanswered(err error) error {
	if err == nil || isOutcome(err) || isPermanent(err) {
		return nil
	}
	return err
}
