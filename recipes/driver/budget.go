package driver

// NearlyFullSessions is the name of the group that a session joins to report that it is nearly full. That must work even if it
// has become full since, so the entry does not count toward a budget.
const NearlyFullSessions = "lockctl/nearly-full/sessions"

// Budgeted is an optional interface for a [Session] that returns [ErrSessionFull] when its entries reach a total size.
type Budgeted interface {
	// Budget returns that size and its limit, in bytes. It must not block or send a request.
	Budget() (used, limit int)
}
