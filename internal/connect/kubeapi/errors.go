package kubeapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

var (
	// ErrNotFound means that the object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict means that the object already exists, or has changed since it was read.
	ErrConflict = errors.New("conflict")

	errUnauthorized  = errors.New("unauthorized")
	errForbidden     = errors.New("forbidden")
	errNoResponse    = errors.New("no response")
	errNoCredentials = errors.New("no credentials") // the credential plugin failed, so nothing was sent
)

const (
	maxStatusSize  = 64 << 10 // maximum number of bytes to read from an error response
	maxMessageSize = 1000     // maximum number of bytes of another program's text in an error
)

// responseError converts an unsuccessful response to an error. Except for a 401 and for throttling, it trusts the status
// code only if the body is a Kubernetes Status, because a 404 from a proxy does not mean that a lock is free.
func responseError(response *http.Response) error {
	var status struct{ Kind, Message string }
	err := json.NewDecoder(io.LimitReader(response.Body, maxStatusSize)).Decode(&status)
	code, message := response.StatusCode, printable(status.Message)
	cause := errors.New(strings.TrimSpace(fmt.Sprint(code, " ", http.StatusText(code))))
	switch pause := retryAfter(response); {
	case code == http.StatusUnauthorized:
		return errUnauthorized
	case pause > 0:
		return newBusyError(code, pause, message)
	case err != nil || status.Kind != "Status":
		return fmt.Errorf("%w (the response is not from a Kubernetes API server)", cause)
	}
	switch code {
	case http.StatusForbidden:
		return reach.Denied(errForbidden, message)
	case http.StatusNotFound:
		return &reach.Error{Text: message, Kind: ErrNotFound, Cause: cause}
	case http.StatusConflict:
		return &reach.Error{Text: message, Kind: ErrConflict, Cause: cause}
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return fmt.Errorf("%w: %s", recipes.ErrInvalid, message)
	}
	return reach.StoreError(cause, cmp.Or(message, cause.Error()))
}

func newBusyError(code int, pause time.Duration, message string) *busyError {
	e := &busyError{pause: pause, unapplied: code == http.StatusTooManyRequests || code == http.StatusServiceUnavailable}
	problem := "could not complete the request"
	if e.unapplied {
		problem = "is throttling requests"
	}
	e.text = fmt.Sprintf("the API server %s (%d %s, retry after %v)", problem, code, http.StatusText(code), pause)
	if message != "" {
		e.text += ": " + message
	}
	return e
}

// interrupted returns the error for a context that ended while the client was waiting for the given reason.
func interrupted(reason string, ctxErr error) error { return fmt.Errorf("%s: %w", reason, ctxErr) }

// userinfo matches the credentials in a URL. client-go quotes an invalid proxy-url in full.
var userinfo = lazyregexp.New(`://[^\s"]*@`)

// printable returns another program's text without passwords and control characters, and with a limited length.
func printable(text string) string {
	text = userinfo().ReplaceAllString(text, "://xxxxx@")
	if len(text) > maxMessageSize {
		text = strings.ToValidUTF8(text[:maxMessageSize], "") + "…"
	}
	return termtext.Escape(text)
}
