package check

import (
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// lockKinds lists the kinds that refer to the same lock when they have the same name.
var lockKinds = []string{
	history.Mutex, history.Lease, history.Writer, history.Reader, history.Semaphore, history.Election, history.Seized,
	history.Job, history.Detached,
}

// heldKinds groups all kinds that limit their holders, by namespace.
var heldKinds = [][]string{lockKinds, {history.Shard}, {history.Round}}

// A mode is the way in which a lock is held. Holds in different modes exclude each other.
type mode int

const (
	exclusive mode = iota
	shared
	counted // permits of a semaphore, or members of a round
	modeCount
)

func (m mode) excludes(other mode) bool { return m != other || m == exclusive }

// mode returns the mode in which o was granted.
func (o *op) mode() mode {
	switch o.kind {
	case history.Reader:
		return shared
	case history.Semaphore, history.Round:
		return counted
	}
	return exclusive
}

// A modeChange is an upgrade or a downgrade. A hold counts as shared whenever its mode is uncertain, so a downgrade takes
// effect when it is called, and an upgrade when it has succeeded.
type modeChange struct {
	called, at time.Duration
	mode       mode
	fromShared bool // the hold was certainly shared before
}

// weakestMode returns the mode in which o was held at all times.
func (o *op) weakestMode() mode {
	if len(o.changes) > 0 {
		return shared
	}
	return o.mode()
}

// A usage is the number of holders or permits in each mode.
type usage [modeCount]int

// usage returns what o takes while it is held in mode m.
func (o *op) usage(m mode) (u usage) {
	u[m] = max(1, o.n)
	return u
}

func (u usage) plus(other usage) usage {
	for m, n := range other {
		u[m] += n
	}
	return u
}

// fits reports whether a lock with the given number of permits allows u.
func (u usage) fits(limit int) bool {
	total := u[exclusive] + u[shared] + u[counted]
	return total <= 1 || total == u[shared] || total == u[counted] && total <= limit
}

func (c *checker) limit(kind string) int {
	if kind == history.Round {
		return c.opts.RoundSize
	}
	return c.opts.Limit
}

// largestTokens has the largest fencing token that was granted in each mode.
type largestTokens [modeCount]uint64

// floor returns the token that a grant in mode m must exceed, or 0. Concurrent holders can record their grants in any order.
func (t largestTokens) floor(m mode) (floor uint64) {
	for other, token := range t {
		if m.excludes(mode(other)) {
			floor = max(floor, token)
		}
	}
	return floor
}
