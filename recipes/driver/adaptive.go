package driver

import (
	"context"
	"time"
)

// An AdaptiveStore is a [Store] that lets package recipes choose each session's TTL from a range.
type AdaptiveStore interface {
	// TTLRange returns the shortest and the longest TTL. Unless the longest is greater, the TTL is fixed and
	// ConnectFor is never called. The result must never change.
	TTLRange() (shortest, longest time.Duration)

	// ConnectFor is like Connect, but requests the given TTL. The store may grant another one. The client's previous
	// session may still be open.
	ConnectFor(ctx context.Context, ttl time.Duration) (Session, error)
}

// A VariableSession is a [Session] of an [AdaptiveStore] that can take a different TTL with each renewal. Package
// recipes changes the TTL of any other Session by replacing it while it has no entries.
type VariableSession interface {
	// RenewFor is like Renew, but success guarantees that the session lasts for ttl from the start of the call. It
	// must never shorten the session, even if the request arrives late.
	RenewFor(ctx context.Context, ttl time.Duration) error
}
