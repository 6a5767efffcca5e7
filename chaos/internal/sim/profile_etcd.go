package sim

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/testing/stopwatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// etcdProfile follows package etcd. The server has no wall clock, and expires a detached hold with a lease. A new leader restarts
// that lease, and clients then enforce the expiry by their own clocks.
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
	return etcdStore{fullStore{s}, p.stopwatch}
}

func (*etcdProfile) wrapSession(s *linkedSession) driver.Session {
	return etcdSession{&fullSession{linkedSession: s}}
}

func (*etcdProfile) present(e driver.Entry) driver.Entry {
	e.Created = time.Time{}
	return e
}

func (p *etcdProfile) extend(current driver.Entry, value []byte, ttl time.Duration) error {
	x, seconds := readExpiry(current.Value), (ttl + time.Second - 1).Truncate(time.Second)
	x.extendTo(time.Now().Add(ttl))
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
	return p.ensemble.store.Extend(context.Background(), current, x.addTo(value), forever, 0)
}

func (p *etcdProfile) remove(e driver.Entry) error {
	return p.ensemble.store.Remove(context.Background(), e)
}

func (p *etcdProfile) timeLeft(e driver.Entry) time.Duration {
	x := readExpiry(e.Value)
	if x.Term == p.term {
		return max(untilOverdue(x), clockTolerance)
	}
	return untilOverdue(x)
}

func untilOverdue(x expiry) time.Duration {
	if x.Until.IsZero() {
		return forever
	}
	return time.Until(x.Until) + clockTolerance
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
	stopwatch driver.Stopwatch
}

func (s etcdStore) ReadStopwatch(ctx context.Context) (driver.Reading, error) {
	s.link.ran("ReadStopwatch")
	return read(ctx, s.link, s.stopwatch.ReadStopwatch)
}

func (s etcdStore) Reap(ctx context.Context, e driver.Entry) (time.Duration, error) {
	if left := untilOverdue(readExpiry(e.Value)); left > 0 && e.Value != nil {
		return left, nil
	}
	return s.reap(ctx, e)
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
