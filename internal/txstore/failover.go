package txstore

import (
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A waiter draws its fencing token when it joins the queue. A former primary can grant a larger one, but only after the
// waiter's session has expired there. By then the session has been renewed on the new primary, so renewals reveal every
// failover that matters.

// Failovers counts how often the server behind a backend has changed. The zero value is ready to use.
type Failovers struct {
	mu     sync.Mutex
	server string
	count  uint64
}

// Observe records the identity of the server that has answered OpenSession or Renew, which is "" if it is unknown.
func (f *Failovers) Observe(server string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if server != "" && server != f.server {
		f.server = server
		f.count++
	}
}

func (f *Failovers) current() uint64 {
	if f == nil {
		return 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.count
}

var _ driver.FailoverDetector = (*session)(nil)

func (s *session) PredatesFailover(own driver.Entry) bool {
	s.roster.mu.Lock()
	defer s.roster.mu.Unlock()
	e := s.roster.entries[own.ID]
	return e != nil && e.failovers != s.store.backend.Failovers.current()
}
