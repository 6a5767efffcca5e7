package txmem

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A lease is the record of one lock. It outlives a release, to keep the last fencing token.
type lease struct {
	driver.Lease // ID is "" after a release
	expires      time.Time
	db           *DB
}

// lease returns a lock's record, and creates it if necessary.
func (db *DB) lease(name string) *lease {
	if db.leases[name] == nil {
		db.leases[name] = &lease{Lease: driver.Lease{Name: name}, db: db}
	}
	return db.leases[name]
}

func (l *lease) held() bool             { return l.expires.After(l.db.now()) }
func (l *lease) nextToken() uint64      { return max(uint64(l.db.now().UnixMicro()), l.Token+1) }
func (l *lease) extend(until time.Time) { l.expires = later(l.expires, until) }
func (l *lease) release()               { l.ID, l.Value, l.expires = "", nil, time.Time{} }

func (l *lease) renew(value []byte, ttl time.Duration) {
	l.extend(l.db.now().Add(ttl))
	if !driver.Supersedes(l.Value, value) {
		l.Value = value
	}
}

func (l *lease) snapshot() driver.Lease {
	snapshot := l.Lease
	snapshot.Left = l.expires.Sub(l.db.now())
	return snapshot
}

// leaser implements driver.Leaser and the optional interfaces that every database has.
type leaser struct{ db *DB }

func (leaser) Engine() string       { return "txmem" }
func (leaser) Close() error         { return nil }
func (leaser) PoolSize() int        { return 0 }
func (leaser) VariableTTL() bool    { return true }
func (leaser) DetachesLeases() bool { return true }

func (s leaser) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	return query(ctx, s.db, func() (driver.Lease, error) {
		l := s.db.lease(want.Name)
		if l.ID != want.ID {
			if l.held() {
				return l.snapshot(), driver.ErrTaken
			}
			l.ID, l.Token, l.Value, l.Created = want.ID, l.nextToken(), nil, l.db.now()
		}
		l.renew(want.Value, ttl)
		return l.snapshot(), nil
	})
}

func (s leaser) Renew(ctx context.Context, own driver.Lease, ttl time.Duration) error {
	return s.db.exec(ctx, func() error {
		l := s.db.lease(own.Name)
		if l.ID != own.ID || l.Token != own.Token {
			return driver.ErrGone
		}
		l.renew(own.Value, ttl)
		return nil
	})
}

func (s leaser) Release(ctx context.Context, own driver.Lease) error {
	return s.db.exec(ctx, func() error {
		l := s.db.lease(own.Name)
		if l.ID != own.ID {
			return driver.ErrGone
		}
		l.release()
		return nil
	})
}

func (s leaser) Reassign(ctx context.Context, lease driver.Lease, id string) error {
	return s.db.exec(ctx, func() error {
		l := s.db.lease(lease.Name)
		if l.ID != lease.ID || l.Token != lease.Token {
			return driver.ErrGone
		}
		l.ID = id
		return nil
	})
}

func (s leaser) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	return query(ctx, s.db, func() (held []driver.Lease, _ error) {
		for name, l := range s.db.leases {
			if l.held() && scope.Has(driver.Queue{Space: scope.Space, Name: name}) {
				held = append(held, l.snapshot())
			}
		}
		return held, nil
	})
}
