package ratelimit

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Decision reports whether a request is admitted. Remaining and ResetAfter are this process's estimates.
type Decision struct {
	// OK reports whether the request was admitted. Its tokens were then spent, unless ShadowDenied is set.
	OK bool
	// Limit is the limiter's capacity; see [Config.Limit].
	Limit int64
	// Remaining is the estimated number of tokens still available.
	Remaining int64
	// ResetAfter is the time until the full capacity is available again, if no more tokens are spent.
	ResetAfter time.Duration
	// RetryAfter is how long to wait before retrying, or 0 if OK is true. If no other caller takes the
	// tokens, any process admits the request after that time. If the request exceeds Limit, RetryAfter is
	// Never and Err returns ErrTooMany.
	//
	// For a busy key, RetryAfter can be several periods longer than necessary. It assumes that other processes
	// spend all of their leased tokens, and includes the time until each of them next contacts the backend.
	RetryAfter time.Duration
	// Degraded reports whether the backend was unreachable or refused writes, so that Options.OnUnavailable made the decision.
	Degraded bool
	// ShadowDenied reports whether the request was admitted only because of [Config.Shadow].
	ShadowDenied bool
	// Shadow, Rate and Policy come from the configuration that was applied.
	Shadow bool
	Rate   Rate
	Policy Policy

	outage *outageError // why a degraded request was rejected, if known; a pointer keeps Decision comparable
}

// Never is the [Decision.RetryAfter] of a request that can never be admitted.
const Never = never

var (
	// ErrTooMany means that a request exceeds the limiter's capacity, so waiting cannot help. Request fewer
	// tokens or increase the burst. Wait and Reserve return it directly; for Allow and Take, Decision.Err
	// returns it. The returned error also matches recipes.ErrInvalid.
	ErrTooMany = errors.New("request exceeds the limiter's capacity")
	// ErrRefused means that a request was rejected because too few tokens are currently available.
	// Decision.Err returns it.
	ErrRefused = errors.New("not enough tokens")
)

// Err returns nil if the request was admitted, [ErrTooMany] if it can never be admitted, and [ErrRefused]
// otherwise. If the decision is Degraded, the error matches [recipes.ErrUnavailable] as well as ErrRefused, and names the cause.
func (d Decision) Err() error {
	switch {
	case d.OK:
		return nil
	case d.RetryAfter == Never:
		return tooMany(d.Limit)
	case d.Degraded && d.outage != nil:
		return fmt.Errorf("%w: %w: retry after %v", d.outage.Unwrap(), ErrRefused, d.RetryAfter)
	case d.Degraded:
		return fmt.Errorf("%w: %w: retry after %v", recipes.ErrUnavailable, ErrRefused, d.RetryAfter)
	}
	return fmt.Errorf("%w: retry after %v", ErrRefused, d.RetryAfter)
}

// A tooManyError matches both ErrTooMany and *recipes.InvalidError.
type tooManyError struct{ recipes.InvalidError }

func (e *tooManyError) Unwrap() []error { return []error{ErrTooMany, &e.InvalidError} }

func tooMany(limit int64) error {
	return &tooManyError{recipes.InvalidError{Field: "n", Problem: fmt.Sprintf("exceeds the limiter's capacity of %d", limit)}}
}
