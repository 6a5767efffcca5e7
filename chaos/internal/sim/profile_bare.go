package sim

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// bareProfile has no optional interface except driver.Detacher, which the workloads need. Package recipes therefore runs all of
// its fallbacks. The server expires a detached hold together with its session.
type bareProfile struct{ ensemble *ensemble }

type bareStore struct{ linkedStore }

func (s bareStore) Detach(session string) { s.ensemble.store.Detach(session) }

func (bareProfile) wrapStore(s linkedStore) driver.Store         { return bareStore{s} }
func (bareProfile) wrapSession(s *linkedSession) driver.Session  { return s }
func (bareProfile) present(e driver.Entry) driver.Entry          { return e }
func (bareProfile) timeLeft(driver.Entry, witness) time.Duration { return forever }
func (bareProfile) restartExpiries()                             {}

func (p bareProfile) extend(current driver.Entry, x extension) error {
	return p.ensemble.store.Extend(context.Background(), current, x.value, x.ttl, 0)
}

func (p bareProfile) remove(e driver.Entry) error {
	return p.ensemble.store.Remove(context.Background(), e)
}
