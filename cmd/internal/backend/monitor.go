package backend

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/recipes"
)

const (
	repeatInterval = 10 * time.Minute // before the same cause is logged again
	maxCauses      = 5                // logged per repeatInterval; a cause can contain a unique request ID
)

// A monitor follows the failures that a client retries without returning them.
type monitor struct {
	mu         sync.Mutex
	log        func(message string) // nil unless a caller is waiting
	ops        []string             // the types of requests that the caller is waiting for
	failures   int                  // consecutive failed attempts
	writesFail bool                 // the last write of a register failed
	reported   bool                 // a failure was logged, but no recovery yet
	logged     map[string]time.Time // by cause, without digits such as port numbers

	ttl      time.Duration // of the last renewal; 0 before the first
	renewErr error         // from the last failed renewal
	staleAt  time.Time     // when renewErr is too old to explain an expiry
}

func newMonitor() *monitor { return &monitor{logged: map[string]time.Time{}} }

func (m *monitor) trace() *recipes.Trace {
	return &recipes.Trace{SessionRenewed: m.renewed, Requested: m.requested}
}

func (m *monitor) renewed(info recipes.SessionInfo) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ttl = info.TTL
	if info.Err != nil {
		m.renewErr, m.staleAt = info.Err, time.Now().Add(info.TTL+2*RequestTimeout)
	}
}

func (m *monitor) requested(ctx context.Context, r recipes.RequestInfo) {
	if errors.Is(ctx.Err(), context.Canceled) && r.Err != nil {
		return
	}
	m.mu.Lock()
	log, message := m.log, ""
	if log != nil && slices.Contains(m.ops, r.Op) {
		message = m.attempted(r.Op, r.Err)
	}
	m.mu.Unlock()
	if message != "" {
		log(message)
	}
}

// attempted records the result of an attempt, and returns the message to log, or "". The caller
// must hold m.mu.
func (m *monitor) attempted(op string, err error) string {
	if op == "swap" {
		m.writesFail = errors.Is(err, recipes.ErrUnavailable)
	}
	if err == nil && op == "list" && m.writesFail { // a full or read-only store still serves reads
		return ""
	}
	if err == nil {
		recovered := m.reported
		m.failures, m.reported = 0, false
		if recovered {
			return "the backend is available again"
		}
		return ""
	}
	m.failures++
	singleTimeout := m.failures == 1 && errors.Is(err, context.DeadlineExceeded) // common on a busy machine
	if singleTimeout || !errors.Is(err, recipes.ErrUnavailable) {
		return ""
	}
	cause := cmp.Or(cmdutil.Outage(err), "no reply")
	key := strings.Join(strings.FieldsFunc(cause, unicode.IsDigit), "")
	maps.DeleteFunc(m.logged, func(_ string, at time.Time) bool { return time.Since(at) > repeatInterval })
	if _, again := m.logged[key]; again || len(m.logged) >= maxCauses {
		return ""
	}
	m.logged[key], m.reported = time.Now(), true
	return "the backend is unavailable, retrying: " + cause
}

// ReportRetries logs why attempts to acquire a lock fail, until stop is called. A lease store's client retries them for
// as long as the caller waits, so that it outlasts a failover. On stores with a wait queue, a call returns the error if it
// cannot join.
func (c *Conn) ReportRetries(log func(message string)) (stop func()) { return c.report(log, "acquire") }

// ReportBreakRetries is like ReportRetries, for attempts to break a lock.
func (c *Conn) ReportBreakRetries(log func(message string)) (stop func()) {
	return c.report(log, "release", "update")
}

// ReportLimiterRetries is like ReportRetries, for attempts to take tokens from a rate limiter.
func (c *Conn) ReportLimiterRetries(log func(message string)) (stop func()) {
	return c.report(log, "list", "swap")
}

func (c *Conn) report(log func(message string), ops ...string) (stop func()) {
	set := func(log func(string)) {
		if m := c.monitor; m != nil {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.ops, m.log = ops, log
		}
	}
	set(log)
	return func() { set(nil) }
}

// TTL returns the TTL with which a session or lease was last renewed, or 0 if there has been no renewal.
func (c *Conn) TTL() time.Duration {
	m := c.monitor
	if m == nil {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ttl
}

// RenewalError returns the last error from renewing a session or lease, or nil if none has failed recently.
func (c *Conn) RenewalError() error {
	m := c.monitor
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Now().After(m.staleAt) {
		return nil
	}
	return m.renewErr
}
