package sim

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// zkProfile follows package zk. A detachable entry is a persistent node, which only clients remove: if its session ends before
// the first extension, once both the server's clock and the reaper's are past its expiry, or once the reaper has watched it for
// as long as any extension can last. Sessions do not depend on these clocks.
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

// Budget reports no limit, because no workload comes near one.
func (zkSession) Budget() (used, limit int) { return 0, 0 }

func (p *zkProfile) present(e driver.Entry) driver.Entry {
	if isDetachable(e) {
		e.Session, e.SharesSession = ownerOf(e), true
	}
	e.Created = p.ensemble.clock.at(e.Created)
	return e
}

func (p *zkProfile) extend(current driver.Entry, by extension) error {
	x := readExpiry(current.Value)
	x.extend(by, p.ensemble.clock.now())
	_, err := p.ensemble.admin.Update(context.Background(), current, x.addTo(by.value))
	return err
}

func (p *zkProfile) remove(e driver.Entry) error {
	return p.ensemble.admin.Leave(context.Background(), e)
}

func (p *zkProfile) timeLeft(e driver.Entry, w witness) time.Duration {
	if x := readExpiry(e.Value); x.extended() {
		return min(max(x.ByServer.Sub(p.ensemble.clock.now()), x.ByWriter.Sub(w.now)), x.Longest-w.watched)
	}
	if len(p.ensemble.list(driver.Scope{Raw: presencePath(ownerOf(e)), First: true})) > 0 {
		return presenceInterval
	}
	return 0
}

func (*zkProfile) restartExpiries() {}

type zkStore struct {
	fullStore
	alive    sync.Map // the time.Time until which each session counts as alive
	versions sync.Map // the time.Time at which each version of an entry was first seen
}

func (*zkStore) DetachesEntries() bool { return true }

func (s *zkStore) Reap(ctx context.Context, e driver.Entry) (time.Duration, error) {
	if e.Value == nil || readExpiry(e.Value).extended() {
		return s.reap(ctx, e, s.watched)
	}
	if until, ok := s.alive.Load(ownerOf(e)); ok && time.Now().Before(until.(time.Time)) {
		return time.Until(until.(time.Time)), nil
	}
	next, err := s.reap(ctx, e, s.watched)
	if err == nil {
		s.alive.Store(ownerOf(e), time.Now().Add(min(next, presenceInterval)))
	}
	return next, err
}

func (s *zkStore) watched(e driver.Entry) time.Duration {
	first, _ := s.versions.LoadOrStore(e.Version, time.Now())
	return time.Since(first.(time.Time))
}

// RemoveIdle reads the entry and the inbox, and deletes the entry in a second request if it has not changed since.
func (s *zkStore) RemoveIdle(ctx context.Context, e driver.Entry) error {
	s.link.ran("RemoveIdle")
	idle, err := read(ctx, s.link, func(context.Context) (idle driver.Entry, err error) {
		err = s.ensemble.withCurrent(e, func(current driver.Entry) error {
			idle = current
			return s.ensemble.checkIdle(e, current)
		})
		return idle, err
	})
	if err != nil {
		return err
	}
	return exec(ctx, s.link, "RemoveIdle", func(context.Context) error { return s.ensemble.ifUnchanged(idle, s.ensemble.remove) })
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
		for _, e := range s.ensemble.locks() {
			if isDetachable(e) && e.Session == s.ID() && !readExpiry(e.Value).extended() {
				_ = s.ensemble.ifUnchanged(e, s.ensemble.remove) // it has just been extended or removed
			}
		}
		return nil
	})
	return s.fullSession.Close(ctx)
}
