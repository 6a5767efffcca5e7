package console

import (
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/labstack/echo/v4"
)

// A cause is a class of refusals. The log is rate-limited by cause, so a cause never contains text from a request.
type cause string

const (
	causeHost           cause = "host"
	causeOrigin         cause = "origin"
	causeNoUser         cause = "no user"
	causeUntrustedProxy cause = "untrusted proxy"
	causeCredentials    cause = "credentials"
	causeNoAccess       cause = "no access"
	causeNoToken        cause = "no token"
	causeNotLocal       cause = "not local"
	causeNoUpgrade      cause = "no upgrade"
	causeBlocked        cause = "blocked"
)

// A refusal is an error response that an operator may have to fix, usually by configuring a proxy. Unlike other error
// responses, it is logged.
type refusal struct {
	cause   cause
	code    int    // the HTTP status
	message string // for the client and the log
	detail  string // for the log only, because the client may be unauthenticated
}

func (r *refusal) Error() string { return r.message }

// Unwrap returns the response.
func (r *refusal) Unwrap() error { return echo.NewHTTPError(r.code, r.message) }

// refusalLogInterval is the minimum interval between two log lines with the same cause.
const refusalLogInterval = time.Minute

// A refusalLog logs refusals at a bounded rate. Every open page retries every few seconds, and any client can cause a
// refusal. It is safe for concurrent use.
type refusalLog struct {
	warn func(string)
	now  func() time.Time

	mu     sync.Mutex
	causes map[cause]loggedCause
}

type loggedCause struct {
	at         time.Time
	suppressed int // refusals since then
}

func newRefusalLog(warn func(string), now func() time.Time) *refusalLog {
	return &refusalLog{warn: warn, now: now, causes: map[cause]loggedCause{}}
}

// add logs that a request was refused, unless the same cause was logged recently.
func (l *refusalLog) add(request *http.Request, r *refusal) {
	suppressed, ok := l.admit(r.cause)
	if !ok {
		return
	}
	line := fmt.Sprintf("refused a request from %s: %s", describeRemote(request), r.message)
	if isHandshake(request) || r.cause == causeBlocked {
		line = fmt.Sprintf("no live updates for a client at %s: %s", describeRemote(request), r.message)
	}
	if r.detail != "" {
		line += " " + r.detail
	}
	if suppressed > 0 {
		line += fmt.Sprintf(" (%d more since the previous message)", suppressed)
	}
	l.warn(line)
}

// admit reports whether to log a refusal, and how many with the same cause were suppressed before it.
func (l *refusalLog) admit(c cause) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	last, seen := l.causes[c]
	if seen && now.Sub(last.at) < refusalLogInterval {
		last.suppressed++
		l.causes[c] = last
		return 0, false
	}
	l.causes[c] = loggedCause{at: now}
	return last.suppressed, true
}
