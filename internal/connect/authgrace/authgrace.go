// Package authgrace distinguishes wrong credentials from an authentication outage, for stores that report both in the
// same way. Credentials that never worked are wrong. Credentials that have worked may work again: the authenticator
// may be restarting, or their replacement may be on its way.
package authgrace

import (
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/connect/reach"
)

// Period is how long rejections count as an outage. It is finite so that a standby process with revoked credentials
// exits, rather than appearing ready to take over.
const Period = 5 * time.Minute

// A Tracker records a store's responses to one client's credentials. The zero value is ready to use. It is safe for
// concurrent use.
type Tracker struct {
	mu       sync.Mutex
	accepted bool      // the store has accepted the credentials at least once
	since    time.Time // the first rejection after the last acceptance; zero if there is none
}

// Accept records that the store accepted the credentials.
func (t *Tracker) Accept() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.accepted, t.since = true, time.Time{}
}

// Reject records that the store rejected the credentials, and returns an error that wraps cause. During the grace
// period, the error is temporary and its message is outage. Otherwise it matches driver.ErrDenied and its message is
// denial.
func (t *Tracker) Reject(cause error, outage, denial string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.since.IsZero() {
		t.since = time.Now()
	}
	if t.accepted && time.Since(t.since) < Period {
		return reach.StoreError(cause, outage)
	}
	return reach.Denied(cause, denial)
}
