package sim

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/recipes/driver"
)

// fullStore and fullSession add the optional interfaces that the etcd and ZooKeeper drivers have in common.
type (
	fullStore   struct{ linkedStore }
	fullSession struct {
		*linkedSession
		watched sync.Map // has the ID of each entry that Verify watches
		report  func(own driver.Entry)
	}
)

func (s fullStore) ReadClock(ctx context.Context) (time.Time, error) {
	return read(ctx, s.link, func(context.Context) (time.Time, error) { return s.ensemble.clock.now(), nil })
}

func (s fullStore) TTLRange() (shortest, longest time.Duration) {
	return s.options.TTL, s.options.MaxTTL
}

func (s fullStore) ConnectFor(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	return s.connect(ctx, ttl)
}

func (s fullStore) Count(ctx context.Context, scope driver.Scope, limit int) (int, error) {
	return read(ctx, s.link, func(ctx context.Context) (int, error) { return s.ensemble.store.Count(ctx, scope, limit) })
}

func (s fullStore) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	deleted, err := write(ctx, s.link, "DeleteBatch", func(ctx context.Context) ([]bool, error) { return s.ensemble.store.DeleteBatch(ctx, old) })
	if err != nil {
		return make([]bool, len(old)), err
	}
	return deleted, nil
}

func (s fullStore) FindEntry(ctx context.Context, q driver.Queue, id string, _ time.Duration) (driver.Entry, error) {
	e, err := s.find(ctx, q, id)
	e.ID = id // it can be an alias
	return e, err
}

// Detach has nothing to do, because Extend separates an entry from its session.
func (fullStore) Detach(string) {}

func (*fullSession) Prompt() bool { return true }

// Advance needs no request if own is first when ahead is removed. That result can be as old as the notification.
func (s *fullSession) Advance(ctx context.Context, own, ahead driver.Entry) (*driver.Entry, error) {
	first := false
	err := s.link.stream(ctx, func(ctx context.Context, receive func() bool) error {
		defer receive()
		if err := s.session.Await(ctx, ahead); err != nil {
			return err
		}
		next, err := s.session.Ahead(ctx, own)
		first = next == nil && err == nil
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case !first:
		overlap.Start(ctx)
		return s.Ahead(ctx, own)
	}
	s.link.ran("Advance")
	return nil, nil //nolint:nilnil // own is first
}

func (s *fullSession) Verify(ctx context.Context, own []driver.Entry) ([]bool, error) {
	s.link.ran("Verify")
	found, err := read(ctx, s.link, func(ctx context.Context) (found map[string]driver.Entry, _ error) {
		found = map[string]driver.Entry{}
		for _, e := range own {
			if current, err := s.session.Read(ctx, e.Queue, e.ID); !errors.Is(err, driver.ErrGone) {
				found[e.ID] = current
			}
		}
		return found, nil
	})
	if err != nil {
		return nil, err
	}
	gone := make([]bool, len(own))
	for i, e := range own {
		current, exists := found[e.ID]
		gone[i] = !exists
		if exists {
			s.watch(current)
		}
	}
	return gone, nil
}

func (s *fullSession) OnRemoval(report func(own driver.Entry)) { s.report = report }

func (s *fullSession) watch(e driver.Entry) {
	if _, running := s.watched.LoadOrStore(e.ID, e); !running {
		s.link.run.background.Go(func() { // exits when the entry changes, the connection fails, or the session is closed
			changed := s.Await(s.ctx, e) == nil // in any case, the next verification reads the entry again
			s.watched.Delete(e.ID)
			if _, err := s.session.Read(s.ctx, e.Queue, e.ID); changed && errors.Is(err, driver.ErrGone) && s.report != nil {
				s.report(e)
			}
		})
	}
}

// Renew reports earlier removals of watched entries with its reply. ZooKeeper sends their events first, and etcd's
// renewal reads the entries.
func (s *fullSession) Renew(ctx context.Context) error {
	var removed sync.Map
	err := exec(ctx, s.link, "Renew", func(ctx context.Context) error {
		for id, e := range s.watched.Range {
			if _, err := s.session.Read(ctx, e.(driver.Entry).Queue, id.(string)); errors.Is(err, driver.ErrGone) {
				removed.Store(id, nil)
			}
		}
		return s.session.Renew(ctx)
	})
	if err == nil {
		for id := range removed.Range {
			s.watched.Delete(id)
		}
	}
	return err
}

func (s *fullSession) Watches(own driver.Entry) bool {
	_, ok := s.watched.Load(own.ID)
	return ok
}

func (s *fullSession) EnterDetachable(ctx context.Context, q driver.Queue, value []byte, mark string) (driver.Entry, *driver.Entry, error) {
	return s.enterQueue(ctx, func(ctx context.Context) (driver.Entry, *driver.Entry, error) {
		return s.session.EnterDetachable(ctx, q, value, mark)
	})
}

func (s *fullSession) EnterTagged(ctx context.Context, q driver.Queue, value []byte, tag uint32) (driver.Entry, []driver.Surveyed, error) {
	return enter(ctx, s.linkedSession, func(ctx context.Context) (driver.Entry, []driver.Surveyed, error) {
		return s.session.EnterTagged(ctx, q, value, tag)
	})
}

func (s *fullSession) Survey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, error) {
	return read(ctx, s.link, func(ctx context.Context) ([]driver.Surveyed, error) { return s.session.Survey(ctx, q) })
}

func (s *fullSession) WatchSurvey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, func() error, error) {
	return s.watchSurvey(ctx, q, func(entries []driver.Surveyed) []driver.Surveyed { return entries })
}

// watchSurvey lets the server's side of the request replace the survey, after the watch has started.
func (s *fullSession) watchSurvey(ctx context.Context, q driver.Queue, replace func([]driver.Surveyed) []driver.Surveyed) ([]driver.Surveyed, func() error, error) {
	type watch struct {
		entries []driver.Surveyed
		wait    func() error
	}
	w, err := read(ctx, s.link, func(context.Context) (watch, error) {
		entries, wait, err := s.session.WatchSurvey(ctx, q) // the watch outlasts the request
		return watch{replace(entries), wait}, err
	})
	return w.entries, func() error {
		return s.link.stream(ctx, func(_ context.Context, receive func() bool) error {
			defer receive()
			return w.wait()
		})
	}, err
}

func (s *fullSession) Read(ctx context.Context, q driver.Queue, id string) (driver.Entry, error) {
	e, err := read(ctx, s.link, func(ctx context.Context) (driver.Entry, error) { return s.session.Read(ctx, q, id) })
	return s.ensemble.present(e), err
}

func (s *fullSession) Peek(ctx context.Context, seen driver.Entry) (driver.Entry, error) {
	e, err := read(ctx, s.link, func(ctx context.Context) (driver.Entry, error) { return s.session.Peek(ctx, seen) })
	return s.ensemble.present(e), err
}

func (s *fullSession) Claim(ctx context.Context, q driver.Queue, claim []byte, old driver.Entry, value []byte) (own, written driver.Entry, err error) {
	own, written, err = enter(ctx, s.linkedSession, func(ctx context.Context) (driver.Entry, driver.Entry, error) {
		return s.session.Claim(ctx, q, claim, old, value)
	})
	return own, s.ensemble.present(written), err
}

func (s *fullSession) Complete(ctx context.Context, own, old driver.Entry) error {
	return exec(ctx, s.link, "Complete", func(ctx context.Context) error { return s.session.Complete(ctx, own, old) })
}
