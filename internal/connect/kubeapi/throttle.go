package kubeapi

import (
	"context"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

const (
	maxRetries        = 10              // of one throttled request, as in client-go
	defaultRetryAfter = time.Second     // for a 429 without a usable Retry-After
	maxRetryAfter     = 5 * time.Minute // limits the effect of a misconfigured proxy
	requestTime       = time.Second     // how much of a context's time a pause leaves for the request itself
	watchLag          = 2 * time.Second // lets other requests find out first whether the throttling has ended

	listVerb  = "LIST"
	watchVerb = "WATCH"
)

// A busyError is a response that asks the client to pause before it retries.
type busyError struct {
	text      string
	pause     time.Duration
	unapplied bool // the server rejected the request without processing it
}

func (e *busyError) Error() string { return e.text }

// retryAfter returns the pause that a response asks for, or 0 if there is none.
func retryAfter(response *http.Response) time.Duration {
	throttled := response.StatusCode == http.StatusTooManyRequests
	if !throttled && response.StatusCode < http.StatusInternalServerError {
		return 0
	}
	value := response.Header.Get("Retry-After")
	var pause time.Duration
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		pause = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(value); err == nil {
		now, err := http.ParseTime(response.Header.Get("Date")) // the two clocks may disagree
		if err != nil {
			now = time.Now()
		}
		pause = at.Sub(now).Round(time.Second)
	} else if !throttled {
		return 0
	}
	return min(max(pause, defaultRetryAfter), maxRetryAfter)
}

// A throttle applies Retry-After to later requests too, because callers retry on their own schedules. It keeps one
// pause per verb. The server can throttle verbs separately, and a throttled listing must not starve a lock.
type throttle struct {
	mu     sync.Mutex
	pauses map[string]pause // by verb
}

type pause struct {
	start, end time.Time
	err        error // the response that started the pause
}

// verbOf returns the method of a request, except that it distinguishes the reads of collections, as the server does.
func verbOf(method, path string) string {
	switch _, query, _ := strings.Cut(path, "?"); {
	case strings.HasPrefix(query, "watch=true"):
		return watchVerb
	case query != "" && method == http.MethodGet:
		return listVerb
	}
	return method
}

// begin starts a pause. Its end is jittered upward, so that the clients of a busy server don't return together.
func (t *throttle) begin(verb string, length time.Duration, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.pauses[verb] = pause{now, now.Add(length + rand.N(length/10+1)), err}
}

// current returns the latest pause that applies to a verb. A watch only saves time, so it yields to all other verbs.
func (t *throttle) current(verb string) pause {
	t.mu.Lock()
	defer t.mu.Unlock()
	latest := t.pauses[verb]
	if verb == watchVerb {
		for other, p := range t.pauses {
			p.end = p.end.Add(watchLag)
			if other != watchVerb && p.end.After(latest.end) {
				latest = p
			}
		}
	}
	return latest
}

// wait blocks until a request may be sent. If the pause would leave too little of ctx's time for the request, wait
// immediately returns the error that started the pause.
func (t *throttle) wait(ctx context.Context, verb string) error {
	for {
		p := t.current(verb)
		due, urgent := dueOf(ctx)
		if halfway := p.start.Add(due.Sub(p.start) / 2); urgent && halfway.Before(p.end) {
			p.end = halfway
		}
		delay := time.Until(p.end)
		if delay <= 0 || urgent && !due.After(time.Now()) {
			return nil
		}
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline)-delay < min(delay, requestTime) {
			return p.err
		}
		if err := retry.Sleep(ctx, delay); err != nil {
			return interrupted(p.err.Error(), err)
		}
		if urgent { // other requests must not be able to postpone this one again
			return nil
		}
	}
}

// Throttled returns the server's response if it has asked for a pause that has not ended, and nil otherwise. It lets
// requests that can wait yield to the others. Pauses of listings and watches don't count.
func (c *Client) Throttled() error {
	c.throttle.mu.Lock()
	defer c.throttle.mu.Unlock()
	for verb, p := range c.throttle.pauses {
		if verb != listVerb && verb != watchVerb && time.Now().Before(p.end) {
			return p.err
		}
	}
	return nil
}

type dueKey struct{}

func dueOf(ctx context.Context) (due time.Time, ok bool) {
	due, ok = ctx.Value(dueKey{}).(time.Time)
	return due, ok
}

// WithDue marks the requests of the returned context as useless after a certain time. They honor Retry-After for at
// most half of the time that remains until then, so a long pause cannot use up their chances. Once a pause no
// longer fits, [Client.Do] leaves the retries to its caller.
func WithDue(ctx context.Context, due time.Time) context.Context {
	return context.WithValue(ctx, dueKey{}, due)
}
