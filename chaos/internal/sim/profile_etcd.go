package sim

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/testing/stopwatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// etcdProfile follows package etcd. The server expires a detached hold with a lease. A new leader restarts that lease, and clients
// then enforce the expiry. The writer uses the later of its own clock and the server's, and the reaper the earlier.
type etcdProfile struct {
	ensemble  *ensemble
	stopwatch driver.Stopwatch
	term      int
	leases    map[string]*etcdLease // by the session that created the entry
}

// An etcdLease is the lease of a detached hold.
type etcdLease struct {
	granted time.Duration
	ends    time.Time
	timer   *time.Timer
}

func (l *etcdLease) restart() {
	l.ends = time.Now().Add(l.granted)
	l.timer.Reset(l.granted)
}

// clockTolerance is how long clients spare an overdue hold. It is scaled down like the durations of the holds.
const clockTolerance = 100 * time.Millisecond

func newEtcdProfile(e *ensemble) *etcdProfile {
	watch := &stopwatch.Stopwatch{Server: e.server, Term: history.OnceRetention * 3 / 2}
	return &etcdProfile{ensemble: e, stopwatch: watch, leases: map[string]*etcdLease{}}
}

func (p *etcdProfile) wrapStore(s linkedStore) driver.Store {
	return etcdStore{fullStore{s}, p}
}

func (*etcdProfile) wrapSession(s *linkedSession) driver.Session {
	return etcdSession{&fullSession{linkedSession: s}}
}

func (*etcdProfile) present(e driver.Entry) driver.Entry {
	e.Created = time.Time{}
	return e
}

func (p *etcdProfile) extend(current driver.Entry, by extension) error {
	return p.ensemble.store.Extend(context.Background(), current, p.attach(current, by), forever, 0)
}

// attach gives an entry a sufficient lease of its own, and returns the value to store.
func (p *etcdProfile) attach(current driver.Entry, by extension) []byte {
	by.ttl = (by.ttl + time.Second - 1).Truncate(time.Second)
	x, seconds := readExpiry(current.Value), by.ttl
	x.extend(by, p.ensemble.clock.now())
	lease := p.leases[current.Session]
	if lease == nil {
		lease = &etcdLease{timer: time.AfterFunc(forever, func() { p.ensemble.server.Expire(current.Session) })}
		p.leases[current.Session] = lease
	}
	if time.Until(lease.ends) < seconds {
		lease.granted, x.Term = seconds, p.term
		lease.restart()
	}
	p.ensemble.store.Detach(current.Session) // the entry leaves the session's lease only now
	return x.addTo(by.value)
}

func (p *etcdProfile) remove(e driver.Entry) error {
	return p.ensemble.store.Remove(context.Background(), e)
}

func (p *etcdProfile) timeLeft(e driver.Entry, w witness) time.Duration {
	x := readExpiry(e.Value)
	left := max(untilOverdue(x, w.now), untilOverdue(x, p.ensemble.clock.now()))
	if x.Term == p.term {
		return max(left, clockTolerance)
	}
	return left
}

func untilOverdue(x *expiry, now time.Time) time.Duration {
	if !x.extended() {
		return forever
	}
	return later(x.ByServer, x.ByWriter).Sub(now) + clockTolerance
}

func (p *etcdProfile) restartExpiries() {
	p.term++
	for session, lease := range p.leases {
		if time.Now().Before(lease.ends) {
			lease.restart()
		} else {
			delete(p.leases, session)
		}
	}
}

type etcdStore struct {
	fullStore
	profile *etcdProfile
}

func (s etcdStore) ReadStopwatch(ctx context.Context) (driver.Reading, error) {
	s.link.ran("ReadStopwatch")
	return read(ctx, s.link, s.profile.stopwatch.ReadStopwatch)
}

func (s etcdStore) Reap(ctx context.Context, e driver.Entry) (time.Duration, error) {
	if left := untilOverdue(readExpiry(e.Value), s.link.clock.now()); left > 0 && e.Value != nil {
		return left, nil
	}
	return s.reap(ctx, e, func(driver.Entry) time.Duration { return 0 })
}

// An etcdSession's surveys have values instead of tags.
type etcdSession struct{ *fullSession }

func (s etcdSession) EnterTagged(ctx context.Context, q driver.Queue, value []byte, _ uint32) (driver.Entry, []driver.Surveyed, error) {
	return enter(ctx, s.linkedSession, func(ctx context.Context) (driver.Entry, []driver.Surveyed, error) {
		own, _, err := s.session.Enter(ctx, q, value)
		return own, s.survey(q), err
	})
}

func (s etcdSession) Survey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, error) {
	return read(ctx, s.link, func(context.Context) ([]driver.Surveyed, error) { return s.survey(q), nil })
}

func (s etcdSession) WatchSurvey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, func() error, error) {
	return s.watchSurvey(ctx, q, func([]driver.Surveyed) []driver.Surveyed { return s.survey(q) })
}

func (s etcdSession) survey(q driver.Queue) (entries []driver.Surveyed) {
	for _, e := range s.ensemble.list(driver.Scope{Space: q.Space, Name: q.Name}) {
		entries = append(entries, driver.Surveyed{ID: e.ID, Entry: &e})
	}
	return entries
}
