package sim

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// zkProfile follows package zk. A detachable entry is a persistent node, which only clients remove: once it has expired by the
// server's wall clock, or if its session ends before the first extension. Sessions do not depend on that clock.
type zkProfile struct {
	ensemble *ensemble
}

// presenceInterval is how long a client assumes that the owner of a waiting entry is alive. It is scaled down like the TTLs.
const presenceInterval = time.Second

// presencePath returns the path of a queue that has entries for as long as a session exists.
func presencePath(session string) string { return "/present/" + session }

// ownerOf returns the session that created a detachable entry.
func ownerOf(e driver.Entry) string { return e.ID[strings.LastIndex(e.ID, "-")+1:] }

func (*zkProfile) wrapStore(s linkedStore) driver.Store { return &zkStore{fullStore: fullStore{s}} }

func (*zkProfile) wrapSession(s *linkedSession) driver.Session {
	return zkSession{&fullSession{linkedSession: s}}
}

func (p *zkProfile) present(e driver.Entry) driver.Entry {
	if isDetachable(e) {
		e.Session = ownerOf(e)
	}
	e.Created = p.ensemble.clock.at(e.Created)
	return e
}

func (p *zkProfile) extend(current driver.Entry, value []byte, ttl time.Duration) error {
	x := readExpiry(current.Value)
	x.extendTo(p.ensemble.clock.now().Add(ttl))
	_, err := p.ensemble.admin.Update(context.Background(), current, x.addTo(value))
	return err
}

func (p *zkProfile) remove(e driver.Entry) error {
	return p.ensemble.admin.Leave(context.Background(), e)
}

func (p *zkProfile) timeLeft(e driver.Entry) time.Duration {
	if x := readExpiry(e.Value); !x.Until.IsZero() {
		return x.Until.Sub(p.ensemble.clock.now())
	}
	if len(p.ensemble.list(driver.Scope{Raw: presencePath(ownerOf(e)), First: true})) > 0 {
		return presenceInterval
	}
	return 0
}

func (*zkProfile) restartExpiries() {}

type zkStore struct {
	fullStore
	alive sync.Map // the time.Time until which each session counts as alive
}

func (*zkStore) DetachesEntries() bool { return true }

func (s *zkStore) Reap(ctx context.Context, e driver.Entry) (time.Duration, error) {
	if e.Value == nil || !readExpiry(e.Value).Until.IsZero() {
		return s.reap(ctx, e)
	}
	if until, ok := s.alive.Load(ownerOf(e)); ok && time.Now().Before(until.(time.Time)) {
		return time.Until(until.(time.Time)), nil
	}
	next, err := s.reap(ctx, e)
	if err == nil {
		s.alive.Store(ownerOf(e), time.Now().Add(min(next, presenceInterval)))
	}
	return next, err
}

type zkSession struct{ *fullSession }

func (s zkSession) RenewalInterval() time.Duration { return s.TTL() / 12 }

func (s zkSession) EnterDetachable(ctx context.Context, q driver.Queue, value []byte, mark string) (driver.Entry, *driver.Entry, error) {
	return s.enterQueue(ctx, func(ctx context.Context) (driver.Entry, *driver.Entry, error) {
		if _, _, err := s.session.Enter(ctx, driver.Queue{Raw: presencePath(s.ID())}, nil); err != nil {
			return driver.Entry{}, nil, err
		}
		return s.ensemble.admin.EnterDetachable(ctx, q, value, mark+"-"+s.ID())
	})
}

// Close first removes the session's detachable entries that were never extended.
func (s zkSession) Close(ctx context.Context) error {
	_ = exec(ctx, s.link, "RemoveWaiting", func(context.Context) error { // after a failure, other clients reap them
		for _, e := range s.ensemble.list(driver.Scope{Space: driver.SpaceLock, Prefix: true}) {
			if isDetachable(e) && e.Session == s.ID() && readExpiry(e.Value).Until.IsZero() {
				_ = s.ensemble.ifUnchanged(e, s.ensemble.remove) // it has just been extended or removed
			}
		}
		return nil
	})
	return s.fullSession.Close(ctx)
}
