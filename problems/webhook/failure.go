package webhook

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

const (
	maxRetryAfter = 5 * time.Minute // upper limit for a receiver's Retry-After header

	maxResponse = 8 << 10 // bytes that are read from a response
	// maxExamined is the part of a redacted response that can reach the log. It excludes a secret that maxResponse
	// has cut in half, which redaction would miss.
	maxExamined = 2 << 10
	maxReason   = 300 // columns of a response in the log
)

// A statusError is a response with a status other than 2xx.
type statusError struct {
	status     int
	retryAfter time.Duration // from the Retry-After header
	reason     string        // the start of the body, safe to log
}

var htmlMarkup = lazyregexp.New(`(?is)<head\b.*?</head>|<[^>]*>`)

// newStatusError reads the reason for a failure from a response.
func newStatusError(response *http.Response, secrets redactor) *statusError {
	seconds, _ := strconv.Atoi(response.Header.Get("Retry-After")) // the HTTP-date form is ignored
	e := &statusError{
		status: response.StatusCode, retryAfter: time.Duration(min(max(seconds, 0), int(maxRetryAfter/time.Second))) * time.Second,
	}
	if e.status/100 == 3 { // the body would only repeat the new URL, which may be a secret
		return e
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponse))
	if err != nil { // the body may end in the middle of a secret
		return e
	}
	text := secrets.redact(string(body))
	text = text[:min(len(text), maxExamined)]
	if strings.HasPrefix(response.Header.Get("Content-Type"), "text/html") {
		text = htmlMarkup().ReplaceAllString(text, " ")
	}
	e.reason = termtext.Clip(termtext.Escape(strings.Join(strings.Fields(text), " ")), maxReason)
	return e
}

func (e *statusError) Error() string {
	text := strings.TrimSpace(fmt.Sprintf("the receiver returned %d %s", e.status, http.StatusText(e.status)))
	switch {
	case e.status/100 == 3:
		text += " (redirects are not followed)"
	case e.reason != "":
		text += ": " + e.reason
	}
	return text
}

// A transportError is a request that got no valid response.
type transportError struct {
	text  string // safe to log
	cause error
}

func newTransportError(err error, secrets redactor) error {
	if urlErr := (*url.Error)(nil); errors.As(err, &urlErr) {
		if urlErr.Timeout() {
			return fmt.Errorf("no response within %v", requestTimeout)
		}
		err = urlErr.Err // omit the URL
	}
	return &transportError{termtext.Clip(termtext.Escape(secrets.redact(err.Error())), maxReason), err}
}

func (e *transportError) Error() string { return e.text }
func (e *transportError) Unwrap() error { return e.cause }

// statusOf returns the HTTP status of a failed request, or 0 if there was no response.
func statusOf(err error) int {
	if e := (*statusError)(nil); errors.As(err, &e) {
		return e.status
	}
	return 0
}

// isPayloadRejected reports whether the receiver rejected the request's body, and so might accept a different one.
func isPayloadRejected(err error) bool {
	status := statusOf(err)
	return status == http.StatusBadRequest || status == http.StatusRequestEntityTooLarge || status == http.StatusUnprocessableEntity
}

// causeOf identifies the cause of a failure. It omits what can differ for each attempt, such as a port number in an
// outer error, or a request ID in a response.
func causeOf(err error) string {
	if status := statusOf(err); status != 0 {
		return strconv.Itoa(status)
	}
	for inner := err; inner != nil; inner = errors.Unwrap(inner) {
		err = inner
	}
	return err.Error()
}
