package lockapi

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes"
)

// A Code identifies a kind of problem. Programs depend on the values.
type Code string

// The codes. openapi.json defines them.
const (
	Held           Code = "held"
	Frozen         Code = "frozen"
	Waiting        Code = "waiting"
	Lost           Code = "lost"
	Denied         Code = "denied"
	Invalid        Code = "invalid"
	NotFound       Code = "not-found"
	RateLimited    Code = "rate-limited"
	TooManyWaiters Code = "too-many-waiters"
	Unavailable    Code = "unavailable"
)

// A Problem is an error response, in the format of RFC 9457.
type Problem struct {
	Code   Code   `json:"code"`
	Status int    `json:"status"`
	Title  string `json:"title"` // set from Status
	Detail string `json:"detail"`

	Field      string    `json:"field,omitempty"`
	Holder     string    `json:"holder,omitempty"`
	Until      time.Time `json:"until,omitzero"`
	RetryAfter float64   `json:"retry_after,omitempty"` // in seconds
	Waited     float64   `json:"waited,omitempty"`      // in seconds
	Reason     string    `json:"reason,omitempty"`
	By         string    `json:"by,omitempty"`
	Why        string    `json:"why,omitempty"`
}

func (p *Problem) Error() string { return p.Detail }

var errStopping = &Problem{Status: http.StatusServiceUnavailable, Code: Unavailable, Detail: "The server is shutting down. Retry the request."}

func (p *Problem) write(w http.ResponseWriter) {
	switch h := w.Header(); {
	case p.Status == http.StatusUnauthorized:
		h.Set("WWW-Authenticate", "Bearer")
	case p.Code == Unavailable, p.Code == TooManyWaiters:
		h.Set("Retry-After", "1")
	}
	titled := *p
	titled.Title = http.StatusText(p.Status)
	writeJSON(w, p.Status, "application/problem+json", titled)
}

// invalid returns the problem of a malformed request.
func invalid(format string, args ...any) *Problem {
	return &Problem{Status: http.StatusBadRequest, Code: Invalid, Detail: fmt.Sprintf(format, args...)}
}

// invalidField is like invalid. The format continues a sentence about the field.
func invalidField(field, format string, args ...any) *Problem {
	p := invalid("The field %q %s.", field, fmt.Sprintf(format, args...))
	p.Field = field
	return p
}

// requestFields maps the arguments of package recipes to the fields that they come from.
var requestFields = map[string]string{"name": "name", "key": "key", "ID": "id", "duration": "ttl", "n": "tokens"}

// problemFor returns the response for an error. Anything unknown counts as an outage, because its outcome is unknown too.
//
// withheld reports that the response omits the error, because a backend's errors can contain its address and user.
func problemFor(err error) (_ *Problem, withheld bool) {
	if p, ok := errors.AsType[*Problem](err); ok {
		return p, false
	}
	if bad, ok := errors.AsType[*recipes.InvalidError](err); ok && requestFields[bad.Field] != "" {
		return invalidField(requestFields[bad.Field], "%s", bad.Problem), false
	}
	switch {
	case errors.Is(err, detach.ErrNotOwn):
		return &Problem{Status: http.StatusForbidden, Code: Denied, Detail: "The hold or the wait belongs to another owner. " +
			"Use the API token that started it, or break the lock."}, false
	case errors.Is(err, recipes.ErrDenied):
		return &Problem{Status: http.StatusForbidden, Code: Denied,
			Detail: "The backend denied the server access. An operator can find the cause in the server's log."}, true
	case errors.Is(err, recipes.ErrUnavailable):
	case errors.Is(err, recipes.ErrInvalid), errors.Is(err, recipes.ErrConflict), errors.Is(err, errors.ErrUnsupported):
		return invalid("The request failed: %s.", strings.TrimSuffix(err.Error(), ".")), false
	}
	return &Problem{Status: http.StatusServiceUnavailable, Code: Unavailable,
		Detail: "The backend is unavailable. Retry the request. An operator can find the cause in the server's log."}, true
}
