package webhook

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/termtext"
)

const (
	maxRetryAfter = 5 * time.Minute // upper limit for a receiver's Retry-After header

	maxResponse = 8 << 10 // bytes that are read from a response
	// maxExamined is the part of a redacted response that can reach the log. It excludes a secret that maxResponse
	// has cut in half, which redaction would miss.
	maxExamined = 2 << 10
	maxReason   = 300 // columns of a response in the log

	minSecretPart = 8 // shorter parts of a URL, such as "api" or "hooks", are not redacted on their own
)

// A statusError is a response with a status other than 2xx.
type statusError struct {
	status     int
	retryAfter time.Duration // from the Retry-After header
	reason     string        // the start of the body, safe to log
}

var htmlMarkup = regexp.MustCompile(`(?is)<head\b.*?</head>|<[^>]*>`)

// newStatusError reads the reason for a failure from a response.
func newStatusError(response *http.Response, secrets *strings.Replacer) *statusError {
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
	text := secrets.Replace(string(body))
	text = text[:min(len(text), maxExamined)]
	if strings.HasPrefix(response.Header.Get("Content-Type"), "text/html") {
		text = htmlMarkup.ReplaceAllString(text, " ")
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

// newRedactor returns a replacer that removes the secrets of a request from a receiver's text, which often quotes
// the request.
func newRedactor(u *url.URL, header http.Header, key string) *strings.Replacer {
	password, _ := u.User.Password()
	secrets := []string{password, strings.TrimSpace(key), header.Get(SignatureHeader), u.RawQuery}
	if u.User != nil {
		secrets = append(secrets, base64.StdEncoding.EncodeToString([]byte(u.User.Username()+":"+password)))
	}
	if len(u.Path) > len("/") {
		secrets = append(secrets, u.Path, u.EscapedPath(), strings.ReplaceAll(u.Path, "/", `\/`), url.QueryEscape(u.Path))
	}
	parts := strings.FieldsFunc(u.Path+"/"+u.EscapedPath()+"/"+u.RawQuery, func(r rune) bool { return strings.ContainsRune("/&=", r) })
	for _, values := range u.Query() {
		parts = append(parts, values...)
	}
	for _, part := range append(parts, u.User.Username()) {
		if len(part) >= minSecretPart {
			secrets = append(secrets, part)
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // the first match wins
	var pairs []string
	for _, secret := range secrets {
		if secret != "" {
			pairs = append(pairs, secret, "[redacted]")
		}
	}
	return strings.NewReplacer(pairs...)
}

// A transportError is a request that got no valid response.
type transportError struct {
	text  string // safe to log
	cause error
}

func newTransportError(err error, secrets *strings.Replacer) error {
	if urlErr := (*url.Error)(nil); errors.As(err, &urlErr) {
		if urlErr.Timeout() {
			return fmt.Errorf("no response within %v", requestTimeout)
		}
		err = urlErr.Err // omit the URL
	}
	return &transportError{termtext.Clip(termtext.Escape(secrets.Replace(err.Error())), maxReason), err}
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
