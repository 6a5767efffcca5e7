package ratelimit

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Decision reports whether a request is admitted. Remaining and ResetAfter are this process's estimates.
type Decision struct {
	// OK says that the tokens were there, and are spent.
	OK bool
	// Limit is how many tokens can be there at once: the burst, or those of a window.
	Limit int64
	// Remaining is how many this process knows to be there.
	Remaining int64
	// ResetAfter is the time until all are there again, if nobody spends any.
	ResetAfter time.Duration
	// RetryAfter is the wait after which a lone client is admitted by any process; 0 if OK. It is Never, and Err is
	// ErrTooMany, if the request exceeds the limit.
	RetryAfter time.Duration
	// Degraded says that the decision was made without the store, by Options.OnUnavailable.
	Degraded bool
	// Rate and Policy are those in force.
	Rate   Rate
	Policy Policy
}

// Never is the RetryAfter of a call that no waiting helps.
const Never = never

var (
	// ErrTooMany says that more tokens were asked for than can be there at once, so that no
	// waiting helps: a smaller number does, or a larger burst. Wait and Reserve return it, and
	// Decision.Err for Allow and Take. It matches recipes.ErrInvalid too.
	ErrTooMany = errors.New("request exceeds the limiter's capacity")
	// ErrRefused says that there were not enough tokens, and that there will be. Decision.Err
	// returns it.
	ErrRefused = errors.New("not enough tokens")
)

// Err is the decision as an error: nil if OK, ErrTooMany if no waiting helps, and otherwise
// ErrRefused.
func (d Decision) Err() error {
	switch {
	case d.OK:
		return nil
	case d.RetryAfter == Never:
		return tooMany(d.Limit)
	}
	return fmt.Errorf("%w: retry after %v", ErrRefused, d.RetryAfter)
}

// A tooManyError is an ErrTooMany, and an InvalidError for who looks for that.
type tooManyError struct{ recipes.InvalidError }

func (e *tooManyError) Unwrap() []error { return []error{ErrTooMany, &e.InvalidError} }

func tooMany(limit int64) error {
	return &tooManyError{recipes.InvalidError{Field: "n", Problem: fmt.Sprintf("exceeds the limiter's capacity of %d", limit)}}
}
