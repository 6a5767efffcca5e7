package driver

// Budgeted is an optional interface for a [Session] that returns [ErrSessionFull] when its entries reach a total size.
type Budgeted interface {
	// Budget returns that size and its limit, in bytes. It must not block or send a request.
	Budget() (used, limit int)
}
