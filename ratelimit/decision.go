package ratelimit

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Decision says whether a call may go on, and what a caller can be told of the limit. What it
// says of the future is an estimate, made from what this process knows.
type Decision struct {
	// OK says that the tokens were there, and are spent.
	OK bool
	// Limit is how many tokens can be there at once: the burst, or those of a window.
	Limit int64
	// Remaining is how many this process knows to be there.
	Remaining int64
	// ResetAfter is the time until all are there again, if nobody spends any.
	ResetAfter time.Duration
	// RetryAfter is the time until so many tokens may be there; 0 if OK. It is Never if
	// more were asked for than can be there at once: Err is ErrTooMany then.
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
	ErrTooMany = errors.New("more tokens than there can be at once")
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
	return fmt.Errorf("%w: try again after %v", ErrRefused, d.RetryAfter)
}

// A tooManyError is an ErrTooMany, and an InvalidError for who looks for that.
type tooManyError struct{ recipes.InvalidError }

func (e *tooManyError) Unwrap() []error { return []error{ErrTooMany, &e.InvalidError} }

func tooMany(limit int64) error {
	return &tooManyError{recipes.InvalidError{Field: "n", Problem: fmt.Sprintf("is more than can be there at once, which is %d", limit)}}
}
