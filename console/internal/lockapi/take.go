package lockapi

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// maxKey is the maximum length of a limiter's key, in bytes. End users choose keys, and an open limiter keeps them in memory.
const maxKey = 1024

var errNoDecision = errors.New("the decision timed out")

// A takeResponse is the result of take.
type takeResponse struct {
	Limit      int64   `json:"limit"`
	Remaining  int64   `json:"remaining"`
	ResetAfter float64 `json:"reset_after"`
}

func (h *Handler) take(c *call) (any, error) {
	name, nameErr := c.body.required("name")
	key, keyErr := c.body.identifier("key")
	if len(key) > maxKey {
		keyErr = invalidField("key", "is %d bytes long; the maximum is %d", len(key), maxKey)
	}
	n, countErr := c.body.count("tokens")
	if err := cmp.Or(nameErr, keyErr, countErr, c.caller.check(access.Take, c.backend.Name, name)); err != nil {
		return nil, err
	}
	for {
		l, err := c.backend.limiter(c.r.Context(), name, c.received)
		if err != nil {
			return nil, err
		}
		switch d, err := l.AllowN(c.r.Context(), key, n); {
		case errors.Is(err, recipes.ErrClosed) && l.evicted.Load():
		case errors.Is(err, ratelimit.ErrUnset):
			c.backend.forget(l) // it would take a second to notice that the limiter was created
			return nil, &Problem{Status: http.StatusNotFound, Code: NotFound, Detail: fmt.Sprintf(
				"Limiter %q does not exist. Create it with “lockctl limit set”.", name)}
		case err != nil:
			return nil, err
		case !d.OK:
			return nil, refuse(c, l, d)
		default:
			l.headers.SetHeader(c.w.Header(), d)
			return takeResponse{Limit: d.Limit, Remaining: d.Remaining, ResetAfter: seconds(d.ResetAfter)}, nil
		}
	}
}

// refuse returns the error for a rejection. Only one that is due to the budget gets the rate-limit headers.
func refuse(c *call, l *limiter, d ratelimit.Decision) error {
	switch {
	case d.RetryAfter == ratelimit.Never:
		return d.Err()
	case d.Degraded:
		cause := cmp.Or(errdetail.Of(d.Err(), recipes.ErrUnavailable), errNoDecision) // d.Err also claims a lack of tokens
		return fmt.Errorf("limiter %q: %w", l.Name(), errdetail.Errorf(recipes.ErrUnavailable, "%w", cause))
	}
	l.headers.SetHeader(c.w.Header(), d)
	after := max(seconds(d.RetryAfter), 0.001)
	return &Problem{Status: http.StatusTooManyRequests, Code: RateLimited, RetryAfter: after, Detail: fmt.Sprintf(
		"Limiter %q has too few tokens. Retry after %g s.", l.Name(), after)}
}

// seconds returns d in seconds, rounded up to a millisecond.
func seconds(d time.Duration) float64 { return math.Ceil(float64(d)/float64(time.Millisecond)) / 1000 }
