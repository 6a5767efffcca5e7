package action

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/internal/blockers"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/redact"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// A Request is an action that a user has submitted or is about to confirm.
type Request struct {
	Action  *Action
	Backend live.Backend
	// Object is the object as the user may see it. If an action finds that the object has changed, it updates Object
	// and Form, so that the form can be shown again.
	Object recipes.Object
	Stale  bool // Object may be out of date
	Form   url.Values
	Now    time.Time
	// Inherited is the configuration of the limiter that Object is a key of, unless the key has its own.
	Inherited ratelimit.Config
	// Freezes lists the backend's active freezes that the user may see.
	Freezes []recipes.Freeze
	// Blockers explains why the object's holders have not released it. It may take a few seconds.
	Blockers func() blockers.Report

	DeniedReason string // why the user can't perform the action; "" if it is allowed
	SeesValues   bool   // the user may see the object's values and errors
	BackendURL   string // the backend's URL, or its name if the URL is unknown

	// Connect opens a client that acts on behalf of the user.
	Connect func(ctx context.Context) (*operate.Client, error)
	// StillAllowed reports whether the user still has the action's permission under the current access policy.
	StillAllowed func() bool
}

// Command returns the lockctl command that is equivalent to the form as it is displayed: a field that has not been
// submitted counts with its initial value.
func (r *Request) Command() string {
	shown := *r
	shown.Form = url.Values{}
	for _, field := range r.Fields() {
		switch f := field.(type) {
		case Input:
			shown.Form.Set(f.Name, f.Default)
		case Document:
			shown.Form.Set("version", strconv.FormatUint(f.Version, 10))
			if f.Current != "" {
				shown.Form.Set(f.Name, f.Current)
			}
		}
	}
	maps.Copy(shown.Form, r.Form)
	return r.Action.Command(&shown)
}

// Fields returns the fields of the request's form, except for the reason.
func (r *Request) Fields() []Field {
	if r.Action.Fields == nil {
		return nil
	}
	return r.Action.Fields(r)
}

// WhyUnavailable calls [Action.WhyUnavailable] for the request's object.
func (r *Request) WhyUnavailable() string {
	return r.Action.WhyUnavailable(r.Object, r.Now, r.Freezes...)
}

// WouldFail reports whether the action is known to be refused in the object's current state, or for lack of items.
func (r *Request) WouldFail() bool {
	return r.Action.Strict && !r.Stale && r.WhyUnavailable() != "" || r.Action.SelectsItems && lacksSelection(r)
}

// update replaces the request's object with a newer state from the backend.
func (r *Request) update(o recipes.Object) {
	r.Object = o
	if !r.SeesValues {
		r.Object = redact.Object(o)
	}
}

// value returns a field without surrounding white space.
func (r *Request) value(field string) string { return strings.TrimSpace(r.Form.Get(field)) }

func (r *Request) reason() string { return r.value("reason") }

// duration parses the field "for". It returns 0 if the field is empty.
func (r *Request) duration() (time.Duration, error) {
	const field = "for"
	text := r.value(field)
	if text == "" {
		return 0, nil
	}
	if d, err := parse.PositiveDuration(text); err == nil {
		return d, nil
	}
	return 0, invalid(field, "“%s” is not a valid duration. Use a value such as 15m, 2h or 1d.", human.Escape(text, human.Short))
}

// command returns a lockctl command line for the request's object and backend. args follow the object's name.
func (r *Request) command(subcommand string, flags []string, args ...string) string {
	return CommandLine(r.BackendURL, subcommand, flags, append([]string{r.Object.Name}, args...)...)
}

// CommandLine returns a lockctl command line for a shell. It omits the backend unless backendURL is a URL.
func CommandLine(backendURL, subcommand string, flags []string, args ...string) string {
	if strings.Contains(backendURL, ":") && !strings.Contains(backendURL, " ") {
		flags = append(flags, "--backend", backendURL)
	}
	words := slices.Clone(args)
	if slices.ContainsFunc(words, func(w string) bool { return strings.HasPrefix(w, "-") }) {
		words = append(append(flags, "--"), words...)
	} else {
		words = append(words, flags...)
	}
	for i, word := range words {
		words[i] = termtext.ShellQuote(word)
	}
	return "lockctl " + subcommand + " " + strings.Join(words, " ")
}

// withReason returns the --reason flag followed by the other flags. Not all commands accept a reason.
func (r *Request) withReason(flags ...string) []string {
	return append([]string{"--reason", cmp.Or(r.reason(), "TEXT")}, flags...)
}

// optionalFlag returns the flag that is named after a field, with the field's value, or nil if the field is empty.
func (r *Request) optionalFlag(field string) []string {
	if r.value(field) == "" {
		return nil
	}
	return []string{"--" + field, r.value(field)}
}

// A Code classifies an [Error] for API clients.
type Code string

// The error codes.
const (
	Invalid     Code = "invalid"
	Denied      Code = "denied"
	Conflict    Code = "held" // any conflict with the current state, including an outdated version
	Gone        Code = "gone"
	Unreachable Code = "unreachable"
	Failed      Code = "failed"
)

// An Error explains to the user why an action was not performed.
//
// Values of "error":
//   - "invalid": A form field is invalid (status 400). Fields: "field".
//   - "denied": The console's access rules or the backend denied the action (status 403).
//   - "held": Another process holds, is using or has changed the object (status 409). Fields: "holder".
//   - "gone": The object no longer exists, or the lock is not held (status 410).
//   - "failed": The action failed for another reason (status 500).
//   - "unreachable": The backend is unreachable or timed out (status 503). The action may still have taken effect.
type Error struct {
	Code    Code           `json:"error"`            // the error code
	Message string         `json:"message"`          // a human-readable explanation
	Field   string         `json:"field,omitempty"`  // the name of the invalid form field
	Holder  *recipes.Owner `json:"holder,omitempty"` // the current holder, if the object is a lock
}

func (e *Error) Error() string { return e.Message }

func errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

func invalid(field, format string, args ...any) error {
	return &Error{Code: Invalid, Message: fmt.Sprintf(format, args...), Field: field}
}

// explain converts any error to an Error.
func explain(err error) *Error {
	var known *Error
	var invalid *recipes.InvalidError
	cause := human.Escape(err.Error(), 300)
	switch {
	case errors.As(err, &known):
		return known
	case errors.As(err, &invalid):
		return errorf(Invalid, "Invalid input: %s.", human.Escape(invalid.Field+" "+invalid.Problem, 300))
	case errors.Is(err, recipes.ErrConflict):
		return errorf(Conflict, "Nothing was changed, because the action conflicts with the object's current state: %s.", cause)
	case errors.Is(err, recipes.ErrDenied):
		return errorf(Denied, "The backend denied the console permission for this action: %s.", cause)
	case errors.Is(err, recipes.ErrUnavailable), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled), errors.Is(err, recipes.ErrLost):
		return errorf(Unreachable, "The backend is unreachable or did not respond in time: %s. Check whether the action took effect before you retry.", cause)
	}
	return errorf(Failed, "The action failed: %s.", cause)
}
