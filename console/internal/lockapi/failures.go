package lockapi

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/format/human"
)

const (
	// failureInterval is the minimum interval between two log lines with the same cause.
	failureInterval = time.Minute
	// maxCauses bounds the lines for each interval, in case errors vary in a way that causeOf does not expect.
	maxCauses = 100
	// maxLoggedError is the maximum length of a logged error.
	maxLoggedError = 1000
)

// A failureLog limits how often each cause of a backend's failures is logged. It is safe for concurrent use.
type failureLog struct {
	mu     sync.Mutex
	causes map[string]loggedCause
}

type loggedCause struct {
	at         time.Time
	suppressed int // failures since then
}

// logFailure logs an error that the response withholds.
func (c *call) logFailure(err error) {
	// A disconnect is no outage. If it has interrupted retries, the error also matches context.Canceled, but has their cause as its text.
	if c.backend == nil || c.r.Context().Err() != nil && strings.Contains(err.Error(), "canceled") {
		return
	}
	suppressed, ok := c.backend.failures.admit(causeOf(err), time.Now())
	if !ok {
		return
	}
	line := "a request failed: " + human.Escape(err.Error(), maxLoggedError)
	if suppressed > 0 {
		line += fmt.Sprintf(" (%d more since the previous message)", suppressed)
	}
	c.backend.warn(errors.New(line))
}

// incidental matches what differs between errors with the same cause: the name of the object, paths, and words with digits,
// such as ports, durations and session IDs.
var incidental = regexp.MustCompile(`(lock|limiter) "(\\.|[^"\\])*"|\S*[\d/]\S*`)

// causeOf returns a key that is the same for errors with the same cause.
func causeOf(err error) string {
	return incidental.ReplaceAllString(err.Error(), "")
}

// admit reports whether to log a failure, and how many with the same cause were suppressed before it.
func (l *failureLog) admit(cause string, now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.causes[cause]; !known && len(l.causes) >= maxCauses {
		maps.DeleteFunc(l.causes, func(_ string, c loggedCause) bool { return now.Sub(c.at) >= failureInterval })
		if len(l.causes) >= maxCauses {
			cause = "" // all further causes share one line
		}
	}
	last, known := l.causes[cause]
	if known && now.Sub(last.at) < failureInterval {
		l.causes[cause] = loggedCause{last.at, last.suppressed + 1}
		return 0, false
	}
	if l.causes == nil {
		l.causes = map[string]loggedCause{}
	}
	l.causes[cause] = loggedCause{at: now}
	return last.suppressed, true
}
